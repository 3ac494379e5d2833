#pragma once

#include <deque>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/base/fair_queue.h"
#include "router/publish/incoming_batch.h"
#include "router/publish/publish_confirms.h"

namespace segue::router {

/// Keeps one queue for each session, with its batches that have not been routed and submitted. A
/// session has a queue only while something waits, and the queue's head has one PublishWait.
///
/// Batches leave in order. Requests and settles keep their position behind a head that waits for
/// CPU time or memory. They overtake any other head, because consuming may be what ends its wait.
/// Virtual hosts take turns for CPU time, and so do the sessions within each, so a tenant gains
/// nothing by opening more connections. Not thread-safe.
class PublishQueues {
 public:
  /// How long a retained message waits for its copy, so that messages flow while copies cannot be
  /// stored. The publisher must then repeat the message. See v1::MqttProperties::repeats_since.
  static constexpr Duration kMaxWaitForCopies = std::chrono::seconds(1);

  /// Works on a batch until it is done or must wait.
  using Advance = std::function<PublishWait(IncomingBatch&)>;
  using Operation = std::function<void()>;

  PublishQueues(const PublishContext& context, PublishConfirms& confirms, Advance advance)
      : context_(context), confirms_(confirms), advance_(std::move(advance)) {}

  /// Advances the batch now if the session has no queue, and queues whatever must wait.
  void add(Session& session, ReceivedBatch received);
  /// Adds a batch with MQTT's retained messages, which wait until their `copies` are stored. Only
  /// later copies overtake them. They leave in the order of their copies across the virtual host,
  /// so that the subscribers of two writers end with the retained value. See docs/design/mqtt.md.
  void add_retained(Session& session, ReceivedBatch received, std::vector<bool> copies);

  /// Returns true if the session's queue has a batch that begins before `end_seq`.
  bool has_batch_before(SessionId session, std::uint64_t end_seq) const;
  /// Returns true if one of the batches in the session's queue `matches`.
  bool any_batch(SessionId session, const std::function<bool(const IncomingBatch&)>& matches) const;
  /// Returns true if the session's requests and settles must be passed to defer().
  bool defers_operations(const Session& session) const;
  /// Queues a request or a settle. Its `bytes` count as the session's memory.
  void defer(Session& session, std::uint64_t bytes, Operation operation);
  /// Makes the session's further operations wait for its next turn.
  void end_turn(Session& session);
  /// Drops the session's queue. Call it before the session is destroyed, but not from an operation.
  void forget(const Session& session);

  /// Refills the budget and spends it on the queues that wait for it. Call once per loop iteration.
  void run();
  /// Serves the queues whose retained messages need not wait for their copies any longer.
  void release_retained();
  /// Serves the queues whose wait for the catalog or for space has ended, or has timed out.
  void resume_deferred();
  bool awaits_cpu_time() const { return !turns_.empty(); }
  /// Returns true if no queue waits for CPU time or memory.
  bool drained() const { return turns_.empty() && awaiting_memory_.empty(); }

 private:
  /// Either a batch or an operation.
  struct Entry {
    std::unique_ptr<IncomingBatch> batch;
    Operation operation;
    PublishLedger::Charge memory;
    PublishLedger::Charge route_memory = {};
    bool awaits_copies = false;

    bool may_overtake(PublishWait wait) const;
  };
  struct Queue {
    Session& session;
    std::list<Entry> entries = {};
    PublishWait wait = PublishWait::kNone;
    /// The number of entries that may leave although they have `awaits_copies`.
    std::size_t stored_copies = 0;
    bool has_sent_blocked = false;
  };
  /// The retained copies of one batch.
  struct Copies {
    SessionId session;
    std::weak_ptr<const void> in_progress;  // expires once they have their outcome
    TimePoint deadline;
  };

  static Entry entry_of(IncomingBatch incoming);
  Queue& queue_of(Session& session);
  void push(Session& session, Entry entry);
  /// Handles the session's entries until one must wait. Removes the queue if none is left.
  void serve(SessionId session);
  PublishWait handle_entries(Queue& queue);
  PublishWait advance_head(Queue& queue);
  /// Records and reports why the queue waits, and arranges for it to be served again.
  void set_wait(Queue& queue, PublishWait wait);

  const PublishContext& context_;
  PublishConfirms& confirms_;
  const Advance advance_;
  std::map<SessionId, Queue> queues_;
  // These three list the sessions to serve again, which may have ended meanwhile.
  FairQueue<SessionId> turns_;  // by virtual host
  std::vector<SessionId> awaiting_memory_;
  std::map<std::string, std::deque<Copies>> copies_;  // by virtual host; none is empty
};

}  // namespace segue::router
