#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "common/protocol/message_batch.h"
#include "node/base/memory_budget.h"
#include "node/peer/peer_output.h"

namespace segue::node {

class Consumer;

/// Tracks which consumer owns each message group of a queue (docs/decisions/0010). A consumer owns
/// a group while it has unacknowledged messages from it. Ready messages that were skipped because
/// their group is busy, or that were requeued, are "held". Only held and unacknowledged messages
/// are tracked, so the cost does not grow with the queue's length. Reactor thread only.
class MessageGroups {
 public:
  /// A hash of the group id, or 0 for no group. Groups whose hashes collide act as one group, which
  /// still preserves their order.
  using Key = std::uint64_t;
  static constexpr Key kNoGroup = 0;
  /// Limits the skipped or requeued messages waiting for delivery. At this limit, delivery waits at
  /// a message whose group is busy instead of skipping it.
  static constexpr std::size_t kWindow = 10'000;

  /// Charges tracked messages to `memory`, which must outlive this object.
  explicit MessageGroups(MemoryBudget& memory) : memory_(memory) {}
  ~MessageGroups();
  MessageGroups(const MessageGroups&) = delete;
  MessageGroups& operator=(const MessageGroups&) = delete;

  static Key key_of(std::string_view header);

  /// Specifies which consumer may receive the next new message of a group.
  struct Claim {
    bool waits = false;         // true if earlier messages of the group must be delivered first
    Consumer* owner = nullptr;  // null if any consumer may receive the message
  };
  Claim claim(Key key) const;

  /// Returns true if so many messages are waiting for busy groups that no more may be skipped.
  bool is_full() const { return held_ >= kWindow; }
  /// Records that this message was skipped because its group is busy. first_for() offers it later.
  void hold(Key key, Sequence sequence);
  /// Records an unacknowledged delivery, which makes `consumer` the group's owner.
  void deliver(Consumer& consumer, Key key, Sequence sequence);
  /// Stops tracking removed messages. Returns true if that may unblock a delivery.
  bool on_removed(NumberRange sequences);
  /// Records that these messages were requeued, so that first_for() can return them for redelivery.
  void on_requeued(NumberRange sequences);

  /// Returns the oldest skipped or requeued message that `consumer` may receive, or 0 if none.
  Sequence first_for(const Consumer& consumer) const;
  /// Returns how many held messages can be delivered together starting at `first`, up to
  /// `max_count`. They must be consecutive and belong to the same group.
  std::uint32_t run_length(Sequence first, std::uint32_t max_count) const;
  /// Returns the group of a skipped, requeued or unacknowledged message, or kNoGroup.
  Key key_at(Sequence sequence) const;

  /// Call when `consumer` gains credit. Schedules a delivery to it if any of its groups has
  /// messages waiting.
  void on_credit(Consumer& consumer);
  /// Call when `consumer` is cancelled. Drops any delivery that is scheduled for it.
  void on_stopped(const Consumer& consumer);
  bool has_held_for(const Consumer& consumer) const { return ready_.contains(&consumer); }
  /// Returns and clears the consumers scheduled for delivery. Each has credit and owns a group with
  /// messages waiting.
  std::vector<Consumer*> take_runnable();
  bool has_runnable() const { return !runnable_.empty(); }

  /// Returns the number of groups that have an owner.
  std::size_t owned() const { return owned_; }

 private:
  struct Group {
    Key key = kNoGroup;
    Consumer* owner = nullptr;
    std::uint64_t unacked = 0;     // messages delivered to the owner
    std::set<std::uint64_t> held;  // skipped or requeued messages awaiting delivery
    std::uint64_t listed_at = 0;   // this group's key in ready_[listed_for], or 0 if absent
    const Consumer* listed_for = nullptr;
  };
  struct Tracked {
    Group* group;
    bool unacked;
  };
  using TrackedMap = std::map<std::uint64_t, Tracked>;

  Group& group_of(Key key);
  void add(std::uint64_t sequence, Group& group, bool unacked);
  TrackedMap::iterator remove(TrackedMap::iterator at);
  void end_delivery(Group& group);
  /// Updates `ready_` after the group's owner or waiting messages changed. Deletes an empty group.
  void list(Group& group);
  void unlist(Group& group);

  MemoryBudget& memory_;
  std::unordered_map<Key, Group> groups_;
  TrackedMap tracked_;  // skipped, requeued and unacknowledged messages, by sequence
  RangeSet ungrouped_;  // requeued messages that have no group
  std::size_t held_ = 0;
  std::size_t owned_ = 0;
  /// The groups that have held messages. The outer key is the group's owner, or null if it has
  /// none. The inner key is the sequence of the group's oldest held message.
  std::unordered_map<const Consumer*, std::map<std::uint64_t, Group*>> ready_;
  std::map<std::pair<PeerId, std::uint64_t>, Consumer*> runnable_;
};

}  // namespace segue::node
