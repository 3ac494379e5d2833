#pragma once

#include <list>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "router/publish/batch_split.h"
#include "router/publish/pending_publish.h"
#include "router/session/session.h"

namespace segue::router {

/// How a protocol on TCP wants a batch to be published. The defaults are those of the native one.
struct PublishOptions {
  /// See v1::ShardPublish.
  bool skips_sync = false;
  /// Must not be kReject if the client does not learn the outcome.
  WhenStalled when_stalled = WhenStalled::kReject;
  /// Is empty, or marks each message that is the retained copy of another one. See PublishQueues.
  std::vector<bool> retained_copies = {};
};

/// A batch that has been admitted, but not routed.
struct ReceivedBatch {
  MessageBatchPtr batch;
  std::uint64_t first_seq;
  std::uint64_t settled_below;
  LoopTime time;
  bool skips_sync;
  WhenStalled when_stalled = WhenStalled::kReject;
  /// If not empty, only the marked messages are routed now, and the others at another time.
  std::vector<bool> selected = {};
  /// If set, each publish that is made from the batch keeps a reference until it has its outcome.
  std::shared_ptr<const void> in_progress = {};

  bool includes(std::uint32_t message) const { return selected.empty() || selected[message]; }
};

/// The reason why a batch cannot proceed.
enum class PublishWait {
  kNone,
  kCpuTime,  // the budget of this loop iteration is used up
  kMemory,   // its virtual host has too many large headers in flight (see HeaderWindow)
  kOrder,    // the retained copies of its messages are not stored yet
  kCatalog,  // its routes may depend on a change that this router's catalog lacks
  kQuota,    // its virtual host is full, or one of its queues is stopped
};

/// The result of validating and routing one message header. All messages of a batch that share
/// the header reuse this result.
struct HeaderRoute {
  static constexpr int kMaxExtraRoutingKeys = 256;

  std::shared_ptr<const Route> route;
  /// Set if `x-delay` applies to only some of the queues. It has those queues, which get a second
  /// copy of the message, and `route` has the others.
  std::shared_ptr<const Route> delayed_route;
  /// True if none of the selected messages has this header. `route` is then empty.
  bool is_unused = false;
  bool mandatory = false;
  bool too_large = false;
  bool bad_property = false;
  /// True if the message must be rejected because it asks for direct reply-to (amq.reply-to) and
  /// the session has no reply queue.
  bool no_reply_queue = false;
  std::string exchange;

  /// These return the totals of both routes.
  std::uint32_t shard_count() const {
    return route->shard_count + (delayed_route == nullptr ? 0 : delayed_route->shard_count);
  }
  std::uint32_t copy_count() const { return shard_count() + route->partitioned_targets; }
  std::size_t target_count() const {
    return route->targets.size() + (delayed_route == nullptr ? 0 : delayed_route->targets.size());
  }
};

/// The state of a batch until it has been routed and split.
struct IncomingBatch {
  enum class Phase {
    kNew,
    kRouting,     // each distinct header is validated and routed
    kSubmitting,  // the messages are split by shard, a chunk at a time
    kDone,        // all messages are deferred
  };
  /// One shard's part of a batch, with the arguments of submit().
  struct Part {
    ShardPart messages;
    std::shared_ptr<SplitBatch> split;
    bool is_delayed_copy;
  };

  Session& session;
  ReceivedBatch received;
  /// kCatalog or kQuota if an earlier attempt was deferred, with the explanation for the client.
  PublishWait deferred_for = PublishWait::kNone;
  std::string defer_reason = {};
  std::unique_ptr<v1::Throttle> defer_throttle = {};
  /// For kQuota, the queue that is stopped, unless the virtual host is full.
  QueueId stopped_queue = {};
  /// For kQuota, the size of the copies of the first message, if there are several.
  std::uint64_t needed_bytes = 0;
  Phase phase = Phase::kNew;
  /// The batch with its changed headers.
  MessageBatchPtr batch = received.batch;
  /// The messages that are deferred. They take this batch's position once it is done.
  std::unique_ptr<IncomingBatch> rest = {};

  // For kRouting:
  bool catalog_current = false;
  bool may_defer = false;
  /// True if a message's route may depend on a change that the catalog lacks.
  bool needs_current_catalog = false;
  /// The headers that have been routed so far.
  std::vector<HeaderRoute> headers = {};
  /// Marks the headers of the selected messages. Empty if all messages are selected.
  std::vector<bool> used_headers = {};
  RouteWalk walk = {};
  /// The memory of the routes, and whether they all have the same targets.
  std::uint64_t route_bytes = 0;
  bool same_targets = true;
  /// The changed headers by index, for `batch` and for `delayed_batch`.
  std::map<std::size_t, std::string> replacements = {};
  std::map<std::size_t, std::string> delayed_replacements = {};

  // For kSubmitting:
  /// The batch to send along each HeaderRoute::delayed_route, or null if there is none.
  MessageBatchPtr delayed_batch = {};
  /// The first message that has not been submitted.
  std::uint32_t next_message = 0;
  bool uniform = false;
  std::shared_ptr<SplitBatch> split = {};
  /// The messages whose copies do not fit in max_bytes, and the reservation for the others.
  std::map<std::uint32_t, Status> over_quota = {};
  std::shared_ptr<const void> quota = {};
  /// True if the parts go to PublishQuota::hold(), because the virtual host has no space for them.
  bool is_held = false;
  /// True if a stopped queue has refused one of the headers.
  bool has_stopped_queue = false;
  /// Set if the whole batch must wait, because this queue's allowance has no room for it.
  QueueId awaited_queue = {};
  /// True if large headers go to several queues. The parts then wait for HeaderWindow.
  bool is_paced = false;
  std::list<Part> paced_parts = {};

  const HeaderRoute& header_of(std::uint32_t message) const {
    return headers[batch->header_number(message)];
  }
  /// Returns the memory for the progress of routing.
  std::uint64_t memory_bytes() const {
    return route_bytes + walk.memory_bytes() + headers.capacity() * sizeof(HeaderRoute);
  }
  /// Moves `messages` to `rest`, where they wait until the cause `wait` has ended.
  void defer(ReceivedBatch messages, PublishWait wait, std::string reason, v1::Throttle throttle) {
    rest = std::make_unique<IncomingBatch>(
        IncomingBatch{session, std::move(messages), wait, std::move(reason),
                      std::make_unique<v1::Throttle>(std::move(throttle))});
  }
};

}  // namespace segue::router
