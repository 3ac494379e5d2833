#include "common/catalog/catalog_memory.h"

#include <algorithm>

namespace segue {
namespace {

// The memory of an object with short names and no arguments, including its index entries.
constexpr std::uint64_t kObjectMemory = 2048;
// A name is stored in each copy of its object, and in the keys of indexes.
constexpr std::uint64_t kMemoryPerNameByte = 6;
constexpr std::uint64_t kMemoryPerArgumentByte = 4;
// A parsed value takes this much even if it is empty. A table or array needs more.
constexpr std::uint64_t kValueMemory = 320;
constexpr std::uint64_t kContainerMemory = 512;

/// Adds up the contents of a table.
struct ValueCounts {
  explicit ValueCounts(const google::protobuf::Map<std::string, v1::FieldValue>& table) {
    add(table);
  }
  void add(const google::protobuf::Map<std::string, v1::FieldValue>& table) {
    containers += table.empty() ? 0 : 1;
    for (const auto& [name, value] : table) {
      text_bytes += name.size();
      add(value);
    }
  }
  void add(const v1::FieldValue& value) {
    ++values;
    text_bytes += value.string_value().size() + value.bytes_value().size();
    containers += value.has_table_value() || value.has_array_value() ? 1 : 0;
    add(value.table_value().fields());
    for (const v1::FieldValue& item : value.array_value().values()) add(item);
  }

  std::uint64_t values = 0;
  std::uint64_t containers = 0;
  std::uint64_t text_bytes = 0;
};

template <typename Definition>
std::uint64_t object_memory(const Definition& object, std::size_t name_bytes) {
  return kObjectMemory + kMemoryPerNameByte * (object.vhost().size() + name_bytes) +
         memory_of(object.arguments());
}

}  // namespace

std::uint64_t count_values(const google::protobuf::Map<std::string, v1::FieldValue>& arguments) {
  return ValueCounts(arguments).values;
}

std::uint64_t memory_of(const google::protobuf::Map<std::string, v1::FieldValue>& arguments) {
  const ValueCounts counts(arguments);
  return counts.values * kValueMemory + counts.containers * kContainerMemory +
         counts.text_bytes * kMemoryPerArgumentByte;
}

std::uint64_t memory_of(const v1::QueueDefinition& queue) {
  // Each partition has a copy of the definition, and of its own remaining keys.
  std::uint64_t bytes = object_memory(queue, queue.name().size()) *
                        (1 + static_cast<std::uint64_t>(queue.partitions_size()));
  for (const v1::RemainingKeys& keys : queue.remaining_keys())
    bytes += 2 * sizeof(std::uint32_t) * static_cast<std::uint64_t>(keys.hashes_size());
  return bytes;
}

std::uint64_t memory_of(const v1::ExchangeDefinition& exchange) {
  return object_memory(exchange, exchange.name().size());
}

std::uint64_t memory_of(const v1::BindingDefinition& binding) {
  return object_memory(binding, binding.exchange().size() + binding.queue().size() +
                                    binding.to_exchange().size() + binding.routing_key().size());
}

std::uint64_t memory_of(const v1::CatalogChange& change) {
  if (change.has_queue_created()) return memory_of(change.queue_created());
  if (change.has_queue_updated()) return memory_of(change.queue_updated());
  if (change.has_exchange_created()) return memory_of(change.exchange_created());
  return change.has_binding_created() ? memory_of(change.binding_created()) : 0;
}

std::uint64_t catalog_memory_limit(std::uint64_t memory_limit) {
  // Matches the point at which a node reports a memory shortage.
  constexpr std::uint64_t kProgramMemory = 40 << 20;
  return (memory_limit - std::min(memory_limit / 2, kProgramMemory)) / 8 * 5;
}

}  // namespace segue
