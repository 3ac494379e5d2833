#pragma once

#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "common/base/step.h"
#include "node/base/peer/peer_output.h"
#include "node/queues/queue_table.h"
#include "node/shards/delivery/subscriptions.h"
#include "node/shards/shard_table.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Applies settle requests (ack, reject, requeue or release) by removing or requeueing messages on
/// their shards. A request lists ranges of delivery tags. A large request takes several loop
/// iterations, and is confirmed once all of it is logged. Reactor thread only.
class SettleHandler {
 public:
  /// The references must outlive this object.
  SettleHandler(QueueTable& queues, ShardTable& shards, Subscriptions& subscriptions,
                PeerOutput& output)
      : queues_(queues), shards_(shards), subscriptions_(subscriptions), output_(output) {}

  void on_settle(PeerId peer, const v1::PeerSettle& settle);

 private:
  struct Tags {
    NumberRange numbers;
    v1::Outcome outcome;
    std::uint64_t delay_ms;
    bool unseen;
    bool is_nack;
    bool was_revoked;
    bool is_retry;  // the outcome was OUTCOME_RETRY, and has been replaced by OUTCOME_REQUEUE
    std::string reason;
  };
  /// A settle request and its progress.
  struct Work {
    Work(PeerId peer, const v1::PeerSettle& settle);

    PeerId peer;
    std::uint64_t consumer;
    std::uint64_t confirm_id;
    std::vector<Tags> tags;
    /// The highest delivery tag that the consumer had been sent when the request arrived. The
    /// request cannot settle higher tags.
    std::uint64_t delivered = 0;
    std::size_t next = 0;       // index in `tags` of the range being processed
    std::uint64_t settled = 0;  // number of messages settled so far in `tags[next]`
    /// The last delivery tag whose ack deadline was extended. If a range takes several loop
    /// iterations, extend() continues after this tag.
    std::uint64_t extended = 0;
    Subscriptions::PausedQueues paused{};
    std::unique_ptr<v1::Crash> crash{};
    std::unique_ptr<CrashVerdict> verdict{};
    /// Set if this request changed a durable queue. The reply then waits for the shard to commit.
    Shard* shard = nullptr;
    bool sync = false;
    bool evicts = false;  // the consumer has caused too many ranges, and `error` reports that
    std::string error{};  // error text for the first range of tags that could not be settled
  };

  /// Processes the settle request `work` until it is finished or `budget` runs out. If it is
  /// finished, schedules the reply and returns kDone.
  Step advance(Consumer& consumer, Work& work, std::size_t& budget);
  /// Settles the delivery tags in `work.tags[work.next]`, as far as `budget` allows.
  Step settle_next(Consumer& consumer, Work& work, std::size_t& budget);
  void take(Consumer& consumer, NumberRange numbers, Work& work, std::size_t& budget);
  /// Gives the consumer more time to acknowledge the delivery tags in `numbers`. `budget` limits
  /// how many ranges of tags one call handles.
  Step extend(Consumer& consumer, NumberRange numbers, Work& work, std::size_t& budget);
  void settle_runs(const Consumer& consumer, const std::vector<Unacked::Run>& runs, Work& work);
  /// Stores the position of a named reader of a stream.
  void store_position(const Consumer& consumer, Work& work);
  void reply(const Work& work);

  QueueTable& queues_;
  ShardTable& shards_;
  Subscriptions& subscriptions_;
  PeerOutput& output_;
  /// The tag ranges in all unfinished requests, and in each consumer's requests that have not
  /// begun.
  std::size_t backlog_ = 0;
  std::unordered_map<const Consumer*, std::size_t> waiting_;
};

}  // namespace segue::node
