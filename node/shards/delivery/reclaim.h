#pragma once

#include <cstdint>
#include <map>
#include <vector>

#include "node/queues/consumer/consumer.h"
#include "node/queues/queue_table.h"
#include "node/shards/shard_table.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Returns the Reclaim that would give a consumer its unacknowledged deliveries again.
v1::Reclaim describe_held(QueueTable& queues, Consumer& consumer, std::uint64_t generation);

/// Gives a returning consumer the deliveries that its client still holds, and repeats the
/// acknowledgements that the failure may have lost (docs/decisions/0073). Skips every delivery that
/// it cannot prove to be the same message. Reactor thread only.
class Reclaim {
 public:
  /// `consumer` is new, and was subscribed with `terms`. The references must outlive this object.
  Reclaim(QueueTable& queues, Shard& shard, const storage::MessageStore& disk, Consumer& consumer,
          const v1::Subscribe& terms, TimePoint now)
      : queues_(queues),
        shard_(shard),
        disk_(disk),
        consumer_(consumer),
        terms_(terms),
        now_(now) {}

  /// Takes the deliveries from `former`, which this node has kept for the same holder. If `former`
  /// is null, takes them from the messages that the shard has recovered from its log.
  v1::Reclaimed run(Consumer* former);

 private:
  /// Takes the deliveries of a consumer from an earlier session, which numbered them differently.
  void claim(Consumer& former);
  /// Returns the numbers that `former` has given to the deliveries with these tickets.
  std::vector<NumberRange> numbers_of(const Consumer& former, NumberRange tickets) const;
  /// Moves the deliveries `numbers` of `former` to the consumer, numbered from `first_number`.
  void take_over(Consumer& former, NumberRange numbers, std::uint64_t first_number, bool is_acked);
  void take_recovered(const v1::HeldRun& held);
  /// Acknowledges the unacknowledged messages of `run`, or gives them to the consumer.
  void accept(Lane& lane, const Unacked::Run& run, std::uint64_t first_number, bool is_acked);

  QueueTable& queues_;
  Shard& shard_;
  const storage::MessageStore& disk_;
  Consumer& consumer_;
  const v1::Subscribe& terms_;
  const TimePoint now_;
  std::map<std::uint64_t, std::uint64_t> claimed_;  // the former consumer's numbers, by ticket
  v1::Reclaimed answer_;
};

}  // namespace segue::node
