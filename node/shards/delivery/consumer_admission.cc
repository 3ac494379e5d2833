#include "node/shards/delivery/consumer_admission.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <string_view>
#include <utility>

#include "common/proto_helpers/error_cause.h"
#include "common/text/number_format.h"

namespace segue::node {

namespace {

constexpr std::size_t kMaxNamedReaders = 10'000;  // of one stream
// A virtual host may always store this much of positions, so that others cannot lock it out.
constexpr std::uint64_t kGuaranteedPositionBytes = 64 << 10;

/// Returns why exclusivity forbids the subscription, or an empty string if it is allowed.
std::string refusal_of(const Queue& queue, const v1::Subscribe& terms) {
  if (!queue.has_consumers() || terms.displace()) return {};
  const std::string label = "queue " + queue.display_name();
  if (queue.readers->consumers.begin()->second->exclusive()) {
    return label + " has an exclusive consumer; retry after that consumer is cancelled";
  }
  if (!terms.exclusive()) return {};
  return fmt::format("{} has {}; an exclusive consumer must be the only one", label,
                     counted(queue.readers->consumers.size(), "consumer"));
}

// Consumers free memory, so a shortage must not exclude them all. Some are always allowed, and a
// queue's first consumer is the last to be refused.
bool has_memory_for_consumer(const Queue& queue, const v1::Subscribe& terms,
                             std::uint64_t consumers, const MemoryBudget& memory) {
  constexpr std::uint64_t kOwnConsumerWeight = 16;
  if (terms.displace() && queue.has_consumers()) return true;
  if (consumers < memory.shares().guaranteed_consumers()) return true;
  const bool is_returning = terms.subscribed_ms() > 0 && !terms.follows_resize();
  if (queue.settings.public_id != queue.messages.id() && queue.has_consumers()) {
    // Partitions multiply consumers faster than the memory is measured, so count them. The weight
    // leaves room for other queues. After a failover, a node may have half as many again.
    constexpr std::uint64_t kMinLimit = 2048;  // for the tiny nodes of simulations
    const std::uint64_t limit = std::max(kMinLimit, memory.shares().partition_consumers());
    if (consumers + kOwnConsumerWeight * queue.consumer_count() >
        limit + (is_returning ? limit / 2 : 0))
      return false;
  }
  return is_returning || !(queue.has_consumers() ? memory.metadata_high() : memory.metadata_full());
}

/// Returns why `stream` cannot store the position of a new reader, or an empty string.
std::string_view position_shortage(const Queue& stream, const QueueTable& queues,
                                   const MemoryBudget& memory, TimePoint now) {
  const QueueTotals& vhost = stream.messages.totals();
  if (stream.positions->size() >= kMaxNamedReaders) return "that is the limit of one stream";
  if (vhost.is_full(now)) return "its virtual host is full (free space, or raise max_bytes)";
  if (vhost.position_bytes < kGuaranteedPositionBytes) return {};
  // A virtual host may use only as much as is still free, so that it cannot lock others out.
  const bool has_share =
      vhost.position_bytes + queues.totals().position_bytes < memory.shares().position_bytes();
  if (has_share && !memory.metadata_high()) return {};
  return "its virtual host has used up its share of the node's memory_limit";
}

}  // namespace

bool is_new_reader(const Queue& queue, const v1::Subscribe& terms) {
  const std::string& reader = terms.stream().reader();
  return !reader.empty() && !queue.positions->contains(reader);
}

Status check_new_consumer(const Queue& queue, const v1::Subscribe& terms, std::uint64_t consumers,
                          const QueueTable& queues, const MemoryBudget& memory, TimePoint now) {
  if (std::string refusal = refusal_of(queue, terms); !refusal.empty()) {
    return with_cause(Status(Code::kAccessRefused, std::move(refusal)), Cause::EXCLUSIVE_CONSUMER,
                      {"queue " + queue.display_name()});
  }
  if (!has_memory_for_consumer(queue, terms, consumers, memory)) {
    return Status(Code::kResourceError,
                  fmt::format("the node of queue {} has no memory for more consumers; cancel some "
                              "or raise its memory_limit",
                              queue.display_name()));
  }
  // A reader that resubscribes after a failover was admitted before, but its name may be lost.
  const std::string_view shortage = is_new_reader(queue, terms) && terms.subscribed_ms() == 0
                                        ? position_shortage(queue, queues, memory, now)
                                        : "";
  if (!shortage.empty()) {
    return Status(Code::kPreconditionFailed,
                  fmt::format("stream {} has {} and no room for another: {}; reuse a consumer "
                              "tag, run `segue position delete`, or delete a stream",
                              queue.display_name(),
                              counted(queue.positions->size(), "stored position"), shortage));
  }
  return {};
}

}  // namespace segue::node
