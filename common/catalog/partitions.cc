#include "common/catalog/partitions.h"

#include <algorithm>

#include "common/base/checksum.h"
#include "common/protocol/message_ids.h"

namespace segue {

const v1::Partition* find_partition(const v1::QueueDefinition& queue, std::uint64_t id) {
  const auto found = std::ranges::find(queue.partitions(), id, &v1::Partition::id);
  return found == queue.partitions().end() ? nullptr : &*found;
}

bool is_open(const v1::QueueDefinition& queue, std::uint64_t id) {
  if (queue.partitions().empty()) return true;
  const v1::Partition* const partition = find_partition(queue, id);
  return partition != nullptr && partition->state() == v1::Partition::STATE_OPEN;
}

v1::QueueDefinition definition_of(const v1::QueueDefinition& queue,
                                  const v1::Partition& partition) {
  v1::QueueDefinition definition;
  definition.set_id(partition.id());
  definition.set_shard(partition.shard());
  definition.set_vhost(queue.vhost());
  definition.set_name(queue.name());
  definition.set_durable(queue.durable());
  definition.set_default_delivery_limit(queue.default_delivery_limit());
  definition.set_had_exclusive_consumer(queue.had_exclusive_consumer());
  *definition.mutable_arguments() = queue.arguments();
  definition.set_partition_of(queue.id());
  *definition.add_partitions() = partition;
  return definition;
}

Partitioner::Partitioner(const v1::QueueDefinition& queue)
    : queue_(queue), source_(KeySource::parse(queue.key_source()).value_or(KeySource())) {}

std::uint64_t Partitioner::hash(std::string_view header) const {
  if (const std::uint64_t key = source_.hash(header); key != KeySource::kNoKey) return key;
  const std::string_view id = find_deduplication_id(header);
  return id.empty() ? KeySource::kNoKey : xxh3_64(id);
}

int Partitioner::index(std::uint64_t hash, std::uint64_t spread, std::uint32_t count) {
  // The low bits of the hash select the fair lane.
  return static_cast<int>((hash == KeySource::kNoKey ? spread : hash >> 32) % count);
}

}  // namespace segue
