#include "node/queues/consumer/message_groups.h"

#include <algorithm>

#include "common/base/check.h"
#include "node/queues/consumer/consumer.h"

namespace segue::node {

namespace {

/// The estimated memory cost of tracking one message.
constexpr std::uint64_t kBytesPerTrackedMessage = 160;

}  // namespace

MessageGroups::~MessageGroups() {
  account_.remove(bytes());
}

std::uint64_t MessageGroups::bytes() const {
  return tracked_.size() * kBytesPerTrackedMessage;
}

void MessageGroups::give_back(std::uint64_t excess, std::size_t& budget) {
  std::uint64_t count = std::min<std::uint64_t>(excess / kBytesPerTrackedMessage,
                                                waiting_ - std::min(waiting_, min_window_));
  if (count == 0 || budget == 0) return;
  auto at = tracked_.lower_bound(horizon_);
  for (; count > 0 && budget > 0; --budget) {
    SEGUE_CHECK(at != tracked_.begin());  // every waiting message is before the horizon
    if ((--at)->second.state != State::kUnacked) --count;
  }
  const NumberRange forgotten{at->first, horizon_ - 1};
  horizon_ = forgotten.first;
  forget_beyond_horizon(forgotten);
}

void MessageGroups::forget_beyond_horizon(NumberRange sequences) {
  if (sequences.last < horizon_) return;
  sequences.first = std::max(sequences.first, horizon_);
  auto at = tracked_.lower_bound(sequences.first);
  while (at != tracked_.end() && at->first <= sequences.last) {
    if (at->second.state == State::kUnacked) {
      ++at;
      continue;
    }
    add_unkeyed_({at->first, at->first});
    at = erase(at);
  }
  // `ungrouped_` also receives the forgotten messages whose backoff ends.
  for (NumberRange range; ungrouped_.find_from(horizon_, &range);) {
    range.first = std::max(range.first, horizon_);
    add_unkeyed_(range);
    ungrouped_.remove(range);
  }
}

void MessageGroups::set_strict(bool is_strict) {
  if (std::exchange(is_strict_, is_strict) == is_strict) return;
  // Each group has a tracked message, so list() deletes none.
  for (auto& [key, group] : groups_) list(group);
}

bool MessageGroups::is_strict_for(const Consumer& consumer) const {
  return is_strict_ || consumer.is_worker_pool();
}

MessageGroups::Claim MessageGroups::claim(Key key) const {
  const auto found = groups_.find(key);
  if (key == kNoGroup || found == groups_.end()) return {};
  const Group& group = found->second;
  return {!group.deferred.empty() || is_blocked(group), group.owner};
}

MessageGroups::Group& MessageGroups::group_of(Key key) {
  Group& group = groups_[key];
  group.key = key;
  return group;
}

void MessageGroups::add(std::uint64_t sequence, Group& group, State state) {
  enter(tracked_.emplace_hint(tracked_.end(), sequence, Tracked{&group, state}), state);
  account_.add(kBytesPerTrackedMessage);
}

void MessageGroups::enter(TrackedMap::iterator at, State state) {
  Group& group = *at->second.group;
  at->second.state = state;
  if (state == State::kUnacked) {
    if (group.unacked++ == 0) ++owned_;
    return;
  }
  ++waiting_;
  if (state == State::kDeferred) {
    group.deferred.insert(group.deferred.end(), at->first);
  } else if (group.in_backoff++ == 0) {
    ++in_backoff_;
  }
}

void MessageGroups::leave(TrackedMap::iterator at) {
  Group& group = *at->second.group;
  if (at->second.state == State::kUnacked) {
    if (--group.unacked > 0) return;
    group.owner = nullptr;
    --owned_;
    return;
  }
  if (--waiting_ == 0) window_ = 0;
  if (at->second.state == State::kDeferred) {
    ++drained_;
    group.deferred.erase(at->first);
  } else if (--group.in_backoff == 0) {
    --in_backoff_;
  }
}

bool MessageGroups::widen(TimePoint now) {
  constexpr Duration kInterval = std::chrono::milliseconds(50);
  constexpr std::size_t kFastMessages = 1000;  // in each interval
  if (now < widened_at_ + kInterval || is_full()) return false;
  const auto intervals =
      static_cast<std::size_t>((now - std::exchange(widened_at_, now)) / kInterval);
  if (std::exchange(drained_, 0) / intervals < kFastMessages) {
    window_ = 4 * waiting_;
  } else {
    window_ -= std::min(window_ / 2, kFastMessages);
  }
  return !has_enough();
}

void MessageGroups::defer(Key key, Sequence sequence) {
  Group& group = group_of(key);
  add(sequence.value, group, State::kDeferred);
  if (group.listed_at == 0) list(group);
}

void MessageGroups::deliver(Consumer& consumer, Key key, Sequence sequence) {
  if (key == kNoGroup) {
    if (!ungrouped_.empty()) ungrouped_.remove({sequence.value, sequence.value});
    return;
  }
  Group& group = group_of(key);
  const auto tracked = tracked_.find(sequence.value);
  if (tracked == tracked_.end()) {
    add(sequence.value, group, State::kUnacked);
  } else {
    SEGUE_CHECK(tracked->second.group == &group && tracked->second.state == State::kDeferred);
    leave(tracked);
    enter(tracked, State::kUnacked);
  }
  SEGUE_CHECK(group.owner == nullptr || group.owner == &consumer);
  group.owner = &consumer;
  if (group.listed_at != 0) list(group);
}

bool MessageGroups::on_removed(NumberRange sequences) {
  bool changed = !ungrouped_.empty() && ungrouped_.remove(sequences) > 0;
  auto at = tracked_.lower_bound(sequences.first);
  while (at != tracked_.end() && at->first <= sequences.last) {
    at = erase(at);
    changed = true;
  }
  return changed;
}

MessageGroups::TrackedMap::iterator MessageGroups::erase(TrackedMap::iterator at) {
  Group& group = *at->second.group;
  leave(at);
  at = tracked_.erase(at);
  account_.remove(kBytesPerTrackedMessage);
  list(group);
  return at;
}

void MessageGroups::on_backoff(NumberRange sequences) {
  for (auto at = tracked_.lower_bound(sequences.first);
       at != tracked_.end() && at->first <= sequences.last; ++at) {
    leave(at);
    enter(at, State::kInBackoff);
    list(*at->second.group);
  }
  forget_beyond_horizon(sequences);
}

void MessageGroups::learn(Key key, Sequence sequence, bool is_in_backoff) {
  horizon_ = std::max(horizon_, sequence.value + 1);
  if (tracked_.contains(sequence.value)) return;
  const NumberRange one{sequence.value, sequence.value};
  if (key == kNoGroup) {
    if (!is_in_backoff) on_requeued(one);
    return;
  }
  ungrouped_.remove(one);
  Group& group = group_of(key);
  add(sequence.value, group, is_in_backoff ? State::kInBackoff : State::kDeferred);
  list(group);
}

void MessageGroups::on_requeued(NumberRange sequences) {
  std::uint64_t next = sequences.first;
  auto at = tracked_.lower_bound(sequences.first);
  for (; at != tracked_.end() && at->first <= sequences.last; ++at) {
    if (at->first > next) ungrouped_.add({next, at->first - 1});
    next = at->first + 1;
    leave(at);
    enter(at, State::kDeferred);
    list(*at->second.group);
  }
  if (next <= sequences.last) ungrouped_.add({next, sequences.last});
  forget_beyond_horizon(sequences);
}

bool MessageGroups::may_own(const Consumer& consumer, Key key) const {
  const Consumer* const owner = claim(key).owner;
  return owner == nullptr || owner == &consumer;
}

void MessageGroups::adopt(Consumer& consumer, Key key, NumberRange sequences) {
  on_removed(sequences);
  for (std::uint64_t at = sequences.first; key != kNoGroup && at <= sequences.last; ++at)
    deliver(consumer, key, Sequence{at});
}

void MessageGroups::pass_to(Consumer& consumer, NumberRange sequences) {
  for (auto at = tracked_.lower_bound(sequences.first);
       at != tracked_.end() && at->first <= sequences.last; ++at) {
    Group& group = *at->second.group;
    if (std::exchange(group.owner, &consumer) != &consumer) list(group);
  }
}

Sequence MessageGroups::first_for(const Consumer& consumer) const {
  std::uint64_t first = ungrouped_.empty() ? 0 : ungrouped_.front().first;
  for (const Consumer* const owner : {static_cast<const Consumer*>(nullptr), &consumer}) {
    const auto ready = ready_.find(owner);
    if (ready == ready_.end()) continue;
    const std::uint64_t candidate = ready->second.begin()->first;
    if (first == 0 || candidate < first) first = candidate;
  }
  return Sequence{first};
}

std::uint32_t MessageGroups::run_length(const Consumer& consumer, Sequence first,
                                        std::uint32_t max_count) const {
  NumberRange range;
  if (!ungrouped_.empty() && ungrouped_.find_from(first.value, &range) &&
      range.first <= first.value) {
    return static_cast<std::uint32_t>(
        std::min<std::uint64_t>(max_count, range.last - first.value + 1));
  }
  auto at = tracked_.find(first.value);
  if (at == tracked_.end()) return 0;
  const Group* const group = at->second.group;
  if (is_strict_for(consumer)) max_count = std::min(max_count, 1U);
  std::uint32_t count = 0;
  while (count < max_count && at != tracked_.end() && at->first == first.value + count &&
         at->second.group == group && at->second.state == State::kDeferred) {
    ++count;
    ++at;
  }
  return count;
}

MessageGroups::Key MessageGroups::key_at(Sequence sequence) const {
  const auto tracked = tracked_.find(sequence.value);
  return tracked == tracked_.end() ? kNoGroup : tracked->second.group->key;
}

std::size_t MessageGroups::deferred_in(Key key) const {
  const auto found = groups_.find(key);
  return found == groups_.end() ? 0 : found->second.deferred.size();
}

void MessageGroups::note_crowding(Key key, std::string_view text) {
  constexpr std::size_t kMaxTextBytes = 100;
  if (deferred_in(key) <= deferred_in(crowded_key_)) return;
  crowded_key_ = key;
  crowded_text_ = text.substr(0, kMaxTextBytes);
}

void MessageGroups::list(Group& group) {
  unlist(group);
  if (group.deferred.empty()) {
    if (group.unacked == 0 && group.in_backoff == 0) groups_.erase(Key{group.key});
    return;
  }
  if (is_blocked(group)) return;
  group.listed_at = *group.deferred.begin();
  group.listed_for = group.owner;
  ready_[group.owner][group.listed_at] = &group;
  if (group.owner != nullptr && group.owner->in_ring()) on_credit(*group.owner);
}

void MessageGroups::unlist(Group& group) {
  if (group.listed_at == 0) return;
  const auto ready = ready_.find(group.listed_for);
  ready->second.erase(group.listed_at);
  if (ready->second.empty()) ready_.erase(ready);
  group.listed_at = 0;
}

void MessageGroups::on_credit(Consumer& consumer) {
  if (has_deferred_for(consumer)) runnable_[{consumer.peer(), consumer.number()}] = &consumer;
}

void MessageGroups::on_stopped(const Consumer& consumer) {
  runnable_.erase({consumer.peer(), consumer.number()});
}

std::vector<Consumer*> MessageGroups::take_runnable() {
  std::vector<Consumer*> runnable;
  if (runnable_.empty()) return runnable;
  for (const auto& [number, consumer] : std::exchange(runnable_, {})) runnable.push_back(consumer);
  return runnable;
}

void MessageGroups::move_to(v1::MovedGroups& moved) {
  for (const auto& [sequence, tracked] : tracked_) {
    if (tracked.state == State::kInBackoff) continue;
    moved.add_sequences(sequence);
    moved.add_keys(tracked.group->key);
  }
  write_ranges(ungrouped_.ranges(), moved.mutable_ungrouped());
  on_removed({1, UINT64_MAX - 1});
  runnable_.clear();
}

void MessageGroups::restore(const v1::MovedGroups& moved, Sequence cursor) {
  ungrouped_ = {};
  for (int i = 0; i < std::min(moved.sequences_size(), moved.keys_size()); ++i) {
    const Sequence sequence{moved.sequences(i)};
    const Sequence previous{tracked_.empty() ? 0 : tracked_.rbegin()->first};
    if (previous < sequence && sequence < cursor) defer(moved.keys(i), sequence);
  }
  for (const v1::Range& range : moved.ungrouped()) {
    if (range.first() > range.last() || range.last() >= cursor.value) continue;
    on_requeued({range.first(), range.last()});
  }
}

void MessageGroups::restore_unacked(Consumer& consumer, NumberRange sequences) {
  for (auto at = tracked_.lower_bound(sequences.first);
       at != tracked_.end() && at->first <= sequences.last; ++at) {
    const Group& group = *at->second.group;
    if (at->second.state != State::kDeferred ||
        (group.owner != nullptr && group.owner != &consumer))
      continue;
    deliver(consumer, group.key, Sequence{at->first});
  }
}

}  // namespace segue::node
