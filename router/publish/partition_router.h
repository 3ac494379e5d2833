#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "common/messages/message_keys.h"
#include "router/catalog/catalog_view.h"
#include "router/publish/inflight_publishes.h"

namespace segue::router {

/// A publish that was divided, and the results of its parts so far.
struct PartitionedPublish {
  PendingPublish original;
  MessageBatchPtr batch;
  std::size_t unanswered = 0;  // parts that are pending, or wait to be sent
  v1::ShardConfirm result{};
  std::optional<v1::Error> stale_epoch{};
  BatchKeys keys{batch.get()};
};

/// Divides the publishes for partitioned queues among their partitions, and reports one result for
/// each as if its queue were on one shard. Other publishes pass through unchanged.
///
/// Messages that a sealed partition refuses are routed again. To keep each key in order, a session
/// sends nothing to new partitions until its publishes to the earlier ones are answered. See
/// docs/design/partitions.md. Not thread-safe.
class PartitionRouter final : private InflightPublishes::Listener {
 public:
  /// The references must outlive this object. For the arguments, see InflightPublishes.
  PartitionRouter(const CatalogView& catalog, ShardRoutes& routes, HeldPublishes& held,
                  Duration timeout, const LoopTime& time, InflightPublishes::Listener& listener,
                  Logger& log)
      : catalog_(catalog),
        timeout_(timeout),
        time_(time),
        listener_(listener),
        shards_(catalog, routes, held, timeout, time, *this, log) {}

  InflightPublishes& shards() { return shards_; }
  const InflightPublishes& shards() const { return shards_; }

  void submit(std::unique_ptr<PendingPublish> publish);
  /// Returns true if a message of the session before `end_seq` waits for the queue's resize.
  bool has_waiting_before(SessionId session, QueueId queue, std::uint64_t end_seq) const;
  /// Returns true if a message of the session for the queue's partitions has had no outcome.
  bool has_unanswered(SessionId session, QueueId queue) const {
    return send_queues_.contains({session, queue});
  }
  /// Drops the unsent publishes of a closed session, except those that may be held.
  void forget(PublishLedger& ledger);
  /// Sends the messages that need not wait any longer, and rejects those that have timed out.
  void end_iteration();

 private:
  using Whole = std::shared_ptr<PartitionedPublish>;
  /// The messages of one publish for one partitioned queue.
  struct Piece {
    Whole whole;
    std::vector<std::uint32_t> positions;  // in the batch of `whole`, ascending
  };
  /// The unanswered messages of one session for one partitioned queue.
  struct SendQueue {
    std::vector<Piece> waiting;
    std::size_t in_flight = 0;
    /// The id of the queue's first partition when the publishes in flight were sent. A resize
    /// changes that id.
    std::uint64_t partition_set = 0;
    /// The id of a partition that has refused the waiting messages because it is sealed, or 0.
    std::uint64_t sealed = 0;
    TimePoint waiting_since{};
    TimePoint review_at{};
  };
  using Key = std::pair<SessionId, QueueId>;

  void on_stored(PendingPublish& publish, const v1::ShardConfirm& confirm) override;
  void on_refused(const PendingPublish& publish, const v1::Error& error) override;
  void on_waiting(SessionId session, ShardId shard, const std::string& reason) override {
    listener_.on_waiting(session, shard, reason);
  }
  void on_resumed(SessionId session, ShardId shard) override {
    listener_.on_resumed(session, shard);
  }

  static Whole make_whole(PendingPublish publish);
  SendQueue& add_waiting(QueueId queue, Piece piece);
  /// Sends or rejects the send queue's waiting messages if it can.
  void advance(const Key& key);
  /// Carries out decide_stall() for the waiting messages.
  void review_waiting(const v1::QueueDefinition& queue, SendQueue& send_queue, bool is_behind);
  /// Returns true while publishes from before the queue's first split may be on their way to it.
  bool awaits_first_split(const v1::QueueDefinition& queue);
  void send(const v1::QueueDefinition& queue, const Piece& piece, SendQueue& send_queue);
  /// Offers messages again to a queue whose refusal the shard has repeated. They get a producer id
  /// for that queue alone, which detects further resends once it has accepted them.
  void send_alone(QueueId queue, const Piece& piece);
  void send_part(const Whole& whole, std::unique_ptr<PendingPublish> part);
  void end_part(const PendingPublish& part);
  void end_one(PartitionedPublish& whole);

  const CatalogView& catalog_;
  const Duration timeout_;
  const LoopTime& time_;
  InflightPublishes::Listener& listener_;
  InflightPublishes shards_;
  std::map<Key, SendQueue> send_queues_;
  std::vector<std::pair<QueueId, Piece>> retries_;  // for send_alone()
  std::set<Key> blocked_;                           // the keys with waiting messages
  std::map<QueueId, std::uint64_t> split_marks_;    // see InflightPublishes::mark()
};

}  // namespace segue::router
