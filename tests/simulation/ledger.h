#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "tests/simulation/world.h"

namespace segue::simulation {

/// A queue of the workload.
struct QueuePlan {
  enum Kind {
    kPlain,
    kPriority,
    kDelayed,
    kGroups,
    kDeduplicated,  // each message is published twice with the same id
    kExpiring,      // messages expire, and are consumed from a dead-letter queue
    kFair,          // has groups; its partitions, fairness and rate limit change, and it is paused
    kStream,
    kKinds,  // the number of the kinds above, each of which has a Consumer
    kJobs,   // belongs to a WorkerPool or to LongJobs
  };
  std::string name = {};
  Kind kind = kPlain;
  bool durable = true;
  bool backlog = false;  // consumed only after the faults have ended
  bool polled = false;   // consumed with gets instead of a subscription
  bool late = false;     // declared while faults may have cut a router off from the catalog
  bool auto_delete = false;
  std::uint32_t keys = 3;  // the number of keys or priorities, if the kind has any

  std::string consumed_name() const { return kind == kExpiring ? name + ".dead" : name; }
};

/// Records what clients have observed, and checks it against the broker's guarantees. It knows
/// nothing about the servers, except which kinds of faults have occurred.
class Ledger {
 public:
  using MessageId = std::uint64_t;

  struct Message {
    const QueuePlan* queue = nullptr;
    std::string stream = {};
    bool ordered = true;
    bool replicated = false;  // published after every shard had a second replica
    std::string rejection = {};
    int allowed_copies = 1;
    int copies = 0;
    bool confirmed = false;
    bool delivered = false;
    bool delivered_unflagged = false;
    bool requeued = false;
    bool acknowledged = false;
  };

  explicit Ledger(World& world) : world_(world) {}

  /// Registers a message. Messages with the same `stream` must stay in order.
  MessageId add(const QueuePlan& queue, std::string stream);
  /// Returns a body that identifies the message.
  static std::string body_of(MessageId id);

  void on_confirmed(MessageId id) { messages_[id].confirmed = true; }
  void on_rejected(MessageId id, const std::string& reason);
  /// Reports that the message matched no queue. Only a late queue may be unknown to a router.
  void on_unroutable(MessageId id);
  void on_resent(MessageId id);
  /// Checks a delivery and returns its message.
  MessageId on_delivered(const QueuePlan& queue, std::string_view body, bool redelivered);
  /// Checks that no other consumer holds a message of the same group. Valid only without faults.
  void on_held(MessageId id, const std::string& consumer);
  void on_settled(MessageId id) { holders_.erase(id); }
  void on_requeued(MessageId id) { messages_[id].requeued = true; }
  void on_ack_confirmed(MessageId id) { messages_[id].acknowledged = true; }
  /// Reports an error or redelivery. Only a fault may cause one; a move must not.
  void on_disruption(const std::string& text);

  /// Returns all messages, indexed by their ids.
  const std::vector<Message>& messages() const { return messages_; }
  bool is_confirmed(MessageId id) const { return messages_[id].confirmed; }
  /// Returns why the message was rejected, or an empty string.
  const std::string& rejection(MessageId id) const { return messages_[id].rejection; }

  /// Checks for loss and reordering. Call when all queues are empty.
  void check_complete();

 private:
  /// Returns true if a restart may have emptied the message's queue.
  bool is_volatile(const Message& message) const;
  void fail(std::string_view problem, MessageId id);

  World& world_;
  std::vector<Message> messages_;
  std::map<MessageId, std::string> holders_;
  std::vector<MessageId> first_deliveries_;  // those without the redelivered flag, in order
};

}  // namespace segue::simulation
