#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "common/base/loop_time.h"
#include "common/process/logging.h"
#include "node/base/memory_budget.h"
#include "node/dead_letter/dead_letter_stream.h"
#include "node/dead_letter/dead_letter_transport.h"
#include "node/queue/queue_table.h"
#include "node/shard/damage_detector.h"
#include "node/shard/shard_table.h"
#include "segue/v1/types.pb.h"
#include "storage/api/message_store.h"

namespace segue::node {

/// Publishes each queue's dead letters to its dead-letter exchange, in the order they died. A dead
/// letter stays in its source queue until every target queue has stored it.
///
/// Each source queue acts as an idempotent producer, so resending after a crash creates no
/// duplicates. A message that cannot be sent yet is read from its queue again later.
///
/// An unavailable target blocks only the source queues that are sending to it. Reactor thread only.
class DeadLetterForwarder final : public DeadLetterListener {
 public:
  struct Options {
    /// The maximum batch size. A larger message is sent alone. A batch must fit in one WAL file on
    /// the target node.
    std::uint64_t batch_bytes = 512 << 10;
  };

  /// The references must outlive this object.
  DeadLetterForwarder(const Options& options, DamageDetector& damage, QueueTable& queues,
                      ShardTable& shards, MemoryBudget& memory, const LoopTime& clock, Logger& log);
  ~DeadLetterForwarder() override;

  /// Starts forwarding. Call once the catalog is loaded.
  void start(DeadLetterTransport& transport) { transport_ = &transport; }

  /// Forgets the progress of the sub-queue `id`, whose shard stops serving. Its next leader resends
  /// the dead letters that are not settled.
  void restart(QueueId id);
  void on_tick();
  /// Sends pending dead letters. Call once per loop iteration, before ShardSettler::flush() writes
  /// message removals to the WAL.
  void end_iteration();
  /// Returns true if end_iteration() can make progress without waiting.
  bool has_pending_work() const {
    return transport_ != nullptr && (!queued_.empty() || !queues_.dead().empty());
  }

  void on_stored(std::uint64_t batch_id) override;
  void on_refused(std::uint64_t batch_id, const std::string& reason) override;
  void on_full(std::uint64_t batch_id) override;
  void on_lost(std::uint64_t batch_id) override;
  void on_reachable() override;

 private:
  using Streams = std::map<QueueId, std::unique_ptr<DeadLetterStream>>;

  /// An unconfirmed batch from one source queue to one target queue.
  struct Batch {
    QueueId queue;
    std::uint64_t generation = 0;
    ShardId shard;
    std::vector<std::uint64_t> numbers;
    std::uint64_t bytes = 0;
  };
  /// Flow-control state of a target shard.
  struct ShardFlow {
    std::uint32_t batches = 0;  // number of unconfirmed batches sent to the shard
    bool refusing = false;
    TimePoint retry_at{};
    Duration backoff{};
  };
  /// A batch under construction.
  struct Part {
    MessageBatchBuilder messages;
    std::vector<std::uint64_t> numbers;
    ShardId shard;
    std::uint64_t bytes = 0;
    CatalogIndex min_catalog_index;
  };
  /// Caches the outgoing header (with x-death) and the target queues of the last dead letter. The
  /// next message can usually reuse both.
  struct Rewritten {
    MessageBatchPtr batch;
    std::uint32_t header_number = 0;
    v1::DeadReason reason = v1::DEAD_REASON_UNSPECIFIED;
    std::int64_t time_ms = 0;
    bool readable = false;
    std::string header;
    std::vector<DeadLetterTarget> targets;
    CatalogIndex min_catalog_index;
  };
  enum class ForwardResult : std::uint8_t { kProgress, kBlocked };

  DeadLetterStream& stream_of(const Lane& lane);
  void wake(QueueId queue, DeadLetterStream& stream);
  void wake_all();
  std::uint64_t max_in_flight_bytes() const;
  bool has_room(const DeadLetterStream& stream) const;
  void pump(Lane& lane, DeadLetterStream& stream);
  void load(const Queue& queue, DeadLetterStream& stream, const DeadLetters::Range& range);
  void loaded(QueueId id, const Result<storage::LoadedMessages>& result);
  void discard_unreadable(Lane& lane, DeadLetterStream& stream, const DeadLetters::Range& range);
  ForwardResult send_run(Lane& lane, DeadLetterStream& stream, const DeadLetters::Range& range,
                         const MessageRun& run);
  /// Sets rewritten_. Returns false if routing must continue in a later loop iteration.
  bool rewrite(const Lane& lane, const DeadLetters::Range& range, const MessageRun& run,
               std::uint32_t position);
  ForwardResult drop(Lane& lane, DeadLetterStream& stream, std::uint64_t number, Sequence sequence,
                     std::int64_t died_ms);
  bool available(ShardId shard);
  /// Returns true if the current dead letter can be sent to all its target queues now. Otherwise
  /// pauses `stream`, and records which shard it is waiting for.
  bool targets_available(DeadLetterStream& stream);
  void add_to_parts(Lane& lane, DeadLetterStream& stream, const MessageRun& run,
                    std::uint32_t position, std::uint64_t number);
  void send_parts(Lane& lane, DeadLetterStream& stream);
  void send_part(Lane& lane, DeadLetterStream& stream, QueueId target, Part& part);
  void settle(Lane& lane, Sequence sequence);
  /// Stops tracking an in-flight batch once its result is known, and moves it into `batch`. Returns
  /// the source queue's DeadLetterStream. Returns null if the caller should ignore the result, for
  /// example because the messages will be resent anyway.
  DeadLetterStream* complete_batch(std::uint64_t batch_id, Batch& batch);

  const Options options_;
  DamageDetector& damage_;
  QueueTable& queues_;
  ShardTable& shards_;
  MemoryBudget& memory_;
  const LoopTime& clock_;
  Logger& log_;
  DeadLetterTransport* transport_ = nullptr;
  Streams streams_;
  std::vector<QueueId> queued_;
  std::map<ShardId, ShardFlow> flows_;
  std::unordered_map<std::uint64_t, Batch> batches_;
  std::uint64_t last_batch_ = 0;
  std::uint64_t bytes_ = 0;        // total size of the batches in flight
  std::uint64_t send_budget_ = 0;  // messages that this loop iteration may still send
  std::map<QueueId, Part> parts_;  // batches under construction, by target queue
  Rewritten rewritten_;
};

}  // namespace segue::node
