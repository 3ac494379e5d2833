#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "common/messages/message_batch.h"
#include "node/base/memory_budget.h"
#include "node/base/peer/peer_output.h"
#include "node/queues/consumer/lookahead_pool.h"
#include "segue/v1/delivery_state.pb.h"

namespace segue::node {

class Consumer;

/// Keeps each message group in order by delivering it to one consumer at a time
/// (docs/decisions/0010). A consumer owns a group while it has unacknowledged messages from it.
///
/// Delivery skips a message whose group is busy, so that other groups can proceed. Skipped and
/// requeued messages are called "deferred". A group is blocked while one of its messages is in
/// retry backoff, and with strict order also while it has an owner. Only these messages and the
/// unacknowledged ones are tracked.
///
/// To give memory back, it forgets all waiting messages from a sequence number on, the "horizon".
/// Their keys are read again, in order, when there is room. No message beyond the horizon is
/// delivered until then, so none can overtake a forgotten one. Reactor thread only.
class MessageGroups {
 public:
  /// The result of KeySource::hash(), which is 0 for no group. Groups whose hashes collide act as
  /// one group, which still preserves their order.
  using Key = std::uint64_t;
  static constexpr Key kNoGroup = 0;
  /// Bounds how far delivery looks past busy groups, in waiting messages. A handover carries all of
  /// them in one message.
  static constexpr std::size_t kMaxWindow = 250'000;
  /// The window while the LookaheadPool has no room for the lane. A fair lane has only a few of the
  /// queue's groups, and gets the second value.
  static constexpr std::size_t kMinWindow = 10'000;
  static constexpr std::size_t kMinFairWindow = 1000;

  /// Passes forgotten messages to LaneMessages::add_unkeyed().
  using AddUnkeyed = std::function<void(NumberRange)>;

  /// This object's memory use counts against `pool` and `memory`. The references must outlive this
  /// object.
  MessageGroups(QueueId lane, std::string_view vhost, LookaheadPool& pool, MemoryBudget& memory,
                AddUnkeyed add_unkeyed)
      : add_unkeyed_(std::move(add_unkeyed)),
        account_(pool, memory, vhost, lane, *this),
        min_window_(is_fair_lane(lane) ? kMinFairWindow : kMinWindow) {}
  ~MessageGroups();
  MessageGroups(const MessageGroups&) = delete;
  MessageGroups& operator=(const MessageGroups&) = delete;

  /// Switches strict order on or off.
  void set_strict(bool is_strict);
  /// Returns true if `consumer` must settle a group's message before it gets that group's next one.
  bool is_strict_for(const Consumer& consumer) const;

  /// Specifies which consumer may receive the next new message of a group.
  struct Claim {
    /// True if the new message must wait, because its group is blocked or has older
    /// undelivered messages.
    bool waits = false;
    Consumer* owner = nullptr;  // null if any consumer may receive the message
  };
  Claim claim(Key key) const;

  /// Returns true if the hard limit on waiting messages is reached. Delivery then looks no further
  /// into the queue, so the messages of other groups wait too.
  bool is_full() const {
    return waiting_ >= min_window_ && (waiting_ >= kMaxWindow || account_.is_full());
  }
  /// Returns true if the reason for is_full() is the virtual host's share of the LookaheadPool.
  bool is_limited_by_share() const { return waiting_ < kMaxWindow && account_.is_at_share(); }
  /// Returns the memory that this object holds in the LookaheadPool.
  std::uint64_t bytes() const;
  /// Forgets the newest waiting messages, to free up to `excess` bytes. Keeps the minimum window.
  /// Each message that it visits uses one unit of `budget`.
  void give_back(std::uint64_t excess, std::size_t& budget);
  /// Returns true if so many messages wait for their groups that no more should be read for now.
  /// widen() allows more, unless is_full() is true.
  bool has_enough() const {
    return waiting_ >= std::max(window_, is_strict_ ? kStrictWindow : min_window_) || is_full();
  }
  /// Lets consumers skip more, unless the deferred messages leave so quickly that it would only
  /// cost time. Returns true if has_enough() is now false. Otherwise call it again later.
  bool widen(TimePoint now);
  /// Sets a message aside for later delivery, because its group cannot take a delivery now.
  void defer(Key key, Sequence sequence);
  /// Records an unacknowledged delivery, which makes `consumer` the group's owner.
  void deliver(Consumer& consumer, Key key, Sequence sequence);
  /// Stops tracking removed messages. Returns true if that may unblock a delivery.
  bool on_removed(NumberRange sequences);
  /// Records that these messages have begun a retry backoff.
  void on_backoff(NumberRange sequences);
  /// Returns true if there are unkeyed messages to learn() before any delivery. Those beyond the
  /// horizon wait while is_full() is true. Takes the result of LaneMessages::first_unkeyed().
  bool must_learn(const std::optional<NumberRange>& unkeyed) {
    if (!unkeyed) horizon_ = kNoHorizon;
    return unkeyed && (unkeyed->first < horizon_ || !is_full());
  }
  /// Tracks a message from LaneMessages::next_unkeyed(), unless it is tracked already.
  void learn(Key key, Sequence sequence, bool is_in_backoff);
  /// Records that these messages are ready again, so that first_for() can return them for
  /// redelivery.
  void on_requeued(NumberRange sequences);
  /// Returns true unless another consumer owns the group.
  bool may_own(const Consumer& consumer, Key key) const;
  /// Records unacknowledged deliveries from before a failure. Requires may_own().
  void adopt(Consumer& consumer, Key key, NumberRange sequences);
  /// Makes `consumer` the owner of the groups of these unacknowledged messages.
  void pass_to(Consumer& consumer, NumberRange sequences);

  /// Finds the oldest skipped or requeued message that `consumer` may receive. Returns its sequence
  /// number, or 0 if there is none.
  Sequence first_for(const Consumer& consumer) const;
  /// Returns how many skipped or requeued messages can be delivered as one batch, up to
  /// `max_count`. A batch starts at `first` and holds consecutive messages of the same group.
  std::uint32_t run_length(const Consumer& consumer, Sequence first, std::uint32_t max_count) const;
  /// Returns the group of a skipped, requeued or unacknowledged message, or kNoGroup.
  Key key_at(Sequence sequence) const;

  /// Call when `consumer` gains credit. Schedules a delivery to it if any of its groups has
  /// messages waiting.
  void on_credit(Consumer& consumer);
  /// Call when `consumer` is cancelled. Drops any delivery that is scheduled for it.
  void on_stopped(const Consumer& consumer);
  bool has_deferred_for(const Consumer& consumer) const { return ready_.contains(&consumer); }
  /// Returns and clears the consumers scheduled for delivery. Each has credit and owns a group with
  /// messages waiting.
  std::vector<Consumer*> take_runnable();
  bool has_runnable() const { return !runnable_.empty(); }

  /// Returns the number of groups that have unacknowledged messages.
  std::size_t owned() const { return owned_; }
  /// Returns the number of groups that have a message in retry backoff.
  std::size_t in_backoff() const { return in_backoff_; }
  /// Remembers the text of a deferred message's key, if no known group has more deferred messages.
  void note_crowding(Key key, std::string_view text);
  /// Returns the start of that text, and the number of that group's deferred messages.
  std::pair<std::string_view, std::size_t> most_crowded() const {
    return {crowded_text_, deferred_in(crowded_key_)};
  }

  /// Hands the tracked messages to the shard's next leader, and forgets them. That leader reads the
  /// keys of those in backoff again.
  void move_to(v1::MovedGroups& moved);
  /// Tracks the messages of `moved` as deferred, instead of as requeued ones without a group.
  /// Ignores any from the lane's `cursor` on.
  void restore(const v1::MovedGroups& moved, Sequence cursor);
  /// Turns restored messages into unacknowledged deliveries of `consumer`.
  void restore_unacked(Consumer& consumer, NumberRange sequences);

 private:
  /// With strict order, most messages that are read ahead must be deferred, which is slow.
  static constexpr std::size_t kStrictWindow = 256;
  static constexpr std::uint64_t kNoHorizon = UINT64_MAX;

  struct Group {
    Key key = kNoGroup;
    Consumer* owner = nullptr;
    std::uint64_t unacked = 0;  // number of messages that `owner` has not acked yet
    std::uint64_t in_backoff = 0;
    std::set<std::uint64_t> deferred;  // skipped or requeued messages awaiting delivery
    /// Locates this group in `ready_`: its entry is ready_[listed_for][listed_at]. `listed_at` is 0
    /// if the group has no entry.
    std::uint64_t listed_at = 0;
    const Consumer* listed_for = nullptr;
  };
  enum class State : std::uint8_t { kDeferred, kUnacked, kInBackoff };
  struct Tracked {
    Group* group;
    State state;
  };
  using TrackedMap = std::map<std::uint64_t, Tracked>;

  Group& group_of(Key key);
  bool is_blocked(const Group& group) const {
    return group.in_backoff > 0 || (group.owner != nullptr && is_strict_for(*group.owner));
  }
  std::size_t deferred_in(Key key) const;
  void add(std::uint64_t sequence, Group& group, State state);
  /// These two update the counts for a message's state. The caller must then list() its group.
  void enter(TrackedMap::iterator at, State state);
  void leave(TrackedMap::iterator at);
  /// Stops tracking a message, and returns the next one.
  TrackedMap::iterator erase(TrackedMap::iterator at);
  /// Makes the waiting messages in `sequences` unkeyed, if they are at or after the horizon.
  void forget_beyond_horizon(NumberRange sequences);
  /// Updates `ready_` after the group's owner or waiting messages changed. Deletes an empty group.
  void list(Group& group);
  void unlist(Group& group);

  const AddUnkeyed add_unkeyed_;
  LookaheadPool::Account account_;
  const std::size_t min_window_;
  std::uint64_t horizon_ = kNoHorizon;
  std::size_t window_ = 0;  // see has_enough()
  TimePoint widened_at_{};
  std::size_t drained_ = 0;  // the deferred messages that have left since then
  bool is_strict_ = false;
  std::unordered_map<Key, Group> groups_;
  TrackedMap tracked_;       // by sequence
  RangeSet ungrouped_;       // requeued messages that have no group
  std::size_t waiting_ = 0;  // the messages that are deferred or in backoff
  std::size_t owned_ = 0;
  std::size_t in_backoff_ = 0;
  Key crowded_key_ = kNoGroup;
  std::string crowded_text_;
  /// Indexes the unblocked groups that have deferred messages, to find a consumer's next message
  /// quickly. The outer key is the consumer that owns the group, or null. The inner key is the
  /// sequence number of the group's oldest waiting message.
  std::unordered_map<const Consumer*, std::map<std::uint64_t, Group*>> ready_;
  std::map<std::pair<PeerId, std::uint64_t>, Consumer*> runnable_;
};

}  // namespace segue::node
