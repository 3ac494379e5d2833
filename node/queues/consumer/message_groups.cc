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
  memory_.remove(tracked_.size() * kBytesPerTrackedMessage);
}

MessageGroups::Claim MessageGroups::claim(Key key) const {
  const auto found = groups_.find(key);
  if (key == kNoGroup || found == groups_.end()) return {false, kept_.owner(queue_, key)};
  return {!found->second.deferred.empty(), found->second.owner};
}

MessageGroups::Group& MessageGroups::group_of(Key key) {
  Group& group = groups_[key];
  if (std::exchange(group.key, key) != key) group.owner = kept_.owner(queue_, key);
  return group;
}

void MessageGroups::add(std::uint64_t sequence, Group& group, bool unacked) {
  tracked_.emplace_hint(tracked_.end(), sequence, Tracked{&group, unacked});
  memory_.add(kBytesPerTrackedMessage);
}

MessageGroups::TrackedMap::iterator MessageGroups::remove(TrackedMap::iterator at) {
  memory_.remove(kBytesPerTrackedMessage);
  return tracked_.erase(at);
}

void MessageGroups::defer(Key key, Sequence sequence) {
  Group& group = group_of(key);
  add(sequence.value, group, false);
  group.deferred.insert(group.deferred.end(), sequence.value);
  ++deferred_;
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
    add(sequence.value, group, true);
  } else {
    SEGUE_CHECK(tracked->second.group == &group && !tracked->second.unacked);
    tracked->second.unacked = true;
    group.deferred.erase(sequence.value);
    --deferred_;
  }
  SEGUE_CHECK(group.owner == nullptr || group.owner == &consumer);
  if (group.unacked == 0) ++owned_;
  group.owner = &consumer;
  ++group.unacked;
  if (group.listed_at != 0) list(group);
}

void MessageGroups::end_delivery(Group& group) {
  if (--group.unacked > 0) return;
  group.owner = kept_.owner(queue_, group.key);
  --owned_;
}

bool MessageGroups::on_removed(NumberRange sequences) {
  bool changed = !ungrouped_.empty() && ungrouped_.remove(sequences) > 0;
  auto at = tracked_.lower_bound(sequences.first);
  while (at != tracked_.end() && at->first <= sequences.last) {
    Group& group = *at->second.group;
    if (at->second.unacked) {
      end_delivery(group);
    } else {
      group.deferred.erase(at->first);
      --deferred_;
    }
    at = remove(at);
    list(group);
    changed = true;
  }
  return changed;
}

void MessageGroups::on_requeued(NumberRange sequences) {
  std::uint64_t next = sequences.first;
  auto at = tracked_.lower_bound(sequences.first);
  for (; at != tracked_.end() && at->first <= sequences.last; ++at) {
    if (at->first > next) ungrouped_.add({next, at->first - 1});
    next = at->first + 1;
    if (!at->second.unacked) continue;
    Group& group = *at->second.group;
    at->second.unacked = false;
    group.deferred.insert(at->first);
    ++deferred_;
    end_delivery(group);
    list(group);
  }
  if (next <= sequences.last) ungrouped_.add({next, sequences.last});
}

void MessageGroups::on_kept_changed(Key key) {
  const auto found = groups_.find(key);
  if (found == groups_.end() || found->second.unacked > 0) return;
  found->second.owner = kept_.owner(queue_, key);
  list(found->second);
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

std::uint32_t MessageGroups::run_length(Sequence first, std::uint32_t max_count) const {
  NumberRange range;
  if (!ungrouped_.empty() && ungrouped_.find_from(first.value, &range) &&
      range.first <= first.value) {
    return static_cast<std::uint32_t>(
        std::min<std::uint64_t>(max_count, range.last - first.value + 1));
  }
  auto at = tracked_.find(first.value);
  if (at == tracked_.end()) return 0;
  const Group* const group = at->second.group;
  std::uint32_t count = 0;
  while (count < max_count && at != tracked_.end() && at->first == first.value + count &&
         at->second.group == group && !at->second.unacked) {
    ++count;
    ++at;
  }
  return count;
}

MessageGroups::Key MessageGroups::key_at(Sequence sequence) const {
  const auto tracked = tracked_.find(sequence.value);
  return tracked == tracked_.end() ? kNoGroup : tracked->second.group->key;
}

void MessageGroups::list(Group& group) {
  unlist(group);
  if (group.deferred.empty()) {
    if (group.unacked == 0) groups_.erase(Key{group.key});
    return;
  }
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
    if (at->second.unacked || (group.owner != nullptr && group.owner != &consumer)) continue;
    deliver(consumer, group.key, Sequence{at->first});
  }
}

}  // namespace segue::node
