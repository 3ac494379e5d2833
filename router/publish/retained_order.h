#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/loop_time.h"
#include "common/messages/message_batch.h"
#include "router/session/session.h"

namespace segue::router {

/// How a protocol on TCP wants a batch to be published. The defaults are those of the native one.
struct PublishOptions {
  /// See v1::ShardPublish.
  bool skips_sync = false;
  /// True if the client does not learn the outcome, and so could not repeat a rejected message. The
  /// batch then waits for as long as a disk is full, and for a while if its virtual host is full.
  bool waits_for_space = false;
  /// Is empty, or marks each message that is the retained copy of another one. See RetainedOrder.
  std::vector<bool> retained_copies = {};
};

/// A batch that has been admitted, but not routed.
struct ReceivedBatch {
  MessageBatchPtr batch;
  std::uint64_t first_seq;
  std::uint64_t settled_below;
  LoopTime time;
  bool skips_sync;
  bool waits_for_space = false;
  /// If not empty, only the marked messages are routed now, and the others at another time.
  std::vector<bool> selected = {};
  /// If set, each publish that is made from the batch keeps a reference until it has its outcome.
  std::shared_ptr<const void> in_progress = {};

  bool includes(std::uint32_t message) const { return selected.empty() || selected[message]; }
};

/// Holds back MQTT's retained messages until their copies are stored. A new subscription binds its
/// queue before it reads the copies, so it then finds the copy, or receives the message, or both.
///
/// The later batches of a session wait too, which keeps its messages in order. The batches of one
/// virtual host leave in the order of their copies, so that the subscribers of two writers end with
/// the value that is retained. See docs/design/mqtt.md. Not thread-safe.
class RetainedOrder {
 public:
  /// The longest wait, so that messages flow while the copies cannot be stored. The publisher must
  /// then repeat the message. See v1::MqttProperties::repeats_since.
  static constexpr Duration kMaxWait = std::chrono::seconds(1);

  /// `time` must outlive this object.
  explicit RetainedOrder(const LoopTime& time) : time_(time) {}

  bool empty() const { return by_vhost_.empty(); }
  /// Returns true if a batch of the session waits, so that its next one must be added too.
  bool holds(SessionId session) const { return counts_.contains(session); }
  /// Holds back the messages of a batch, except the `copies`. Returns the batch with those
  /// selected, which the caller must route now, or nullopt if `copies` is empty.
  std::optional<ReceivedBatch> add(const Session& session, ReceivedBatch received,
                                   std::vector<bool> copies);
  /// Returns the batches that must be routed now, in order. Their sessions may have ended.
  std::vector<std::pair<SessionId, ReceivedBatch>> take_due();

 private:
  struct Waiting {
    SessionId session;
    ReceivedBatch rest;
    std::weak_ptr<const void> copies = {};  // expires once they have their outcome
  };

  const LoopTime& time_;
  std::map<std::string, std::deque<Waiting>> by_vhost_;  // none is empty
  std::map<SessionId, std::size_t> counts_;              // of the waiting batches
};

}  // namespace segue::router
