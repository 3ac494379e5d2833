#include "router/delivery/tag_map.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/ranges_within.h"
#include "common/messages/failure_reason.h"
#include "router/delivery/consumer.h"

namespace segue::router {

TagMap::TagMap(ConsumerId first, std::uint64_t last_tag, const RangeSet& unsettled)
    : last_tag_(last_tag), joined_at_(last_tag), unsettled_(unsettled.count()) {
  progress_[first] = {.unsettled = unsettled_, .written_through = last_tag};
  for (const auto& [low, high] : unsettled.ranges()) open_[high] = {first, {low, high}};
  if (last_tag > 0) unreceived_[last_tag] = {first, {1, last_tag}};
}

std::uint64_t TagMap::add(ConsumerId subscription, NumberRange tags, bool needs_ack) {
  Progress& own = progress_[subscription];
  own.written_through = tags.last;
  last_tag_ += tags.count();
  unreceived_.emplace_hint(unreceived_.end(), last_tag_, Run{subscription, tags});
  if (needs_ack) {
    open_.emplace_hint(open_.end(), last_tag_, Run{subscription, tags});
    own.unsettled += tags.count();
    unsettled_ += tags.count();
  }
  return last_tag_ - tags.count() + 1;
}

void TagMap::on_lost(ConsumerId subscription, const RangeSet& own_tags) {
  if (own_tags.empty()) return;
  for (auto at = open_.begin(); at != open_.end();) {
    const auto [last, run] = *at++;
    if (run.subscription != subscription || run.is_lost) continue;
    // The last part replaces the run, and the others come before it.
    const auto store = [&](NumberRange part, bool is_lost) {
      open_[last - (run.tags.last - part.last)] = {subscription, part, is_lost};
    };
    for (const NumberRange& part : ranges_outside(own_tags, run.tags)) store(part, false);
    for (const NumberRange& part : ranges_within(own_tags, run.tags)) {
      store(part, true);
      progress_.at(subscription).unsettled -= part.count();
      unsettled_ -= part.count();
    }
  }
}

std::uint64_t TagMap::unsettled(ConsumerId subscription) const {
  const auto found = progress_.find(subscription);
  return found == progress_.end() ? 0 : found->second.unsettled;
}

const std::pair<const std::uint64_t, TagMap::Run>* TagMap::oldest_run() const {
  for (const auto& entry : open_) {
    if (!entry.second.is_lost) return &entry;
  }
  return nullptr;
}

std::uint64_t TagMap::oldest_tag(ConsumerId subscription) const {
  const auto* const run = oldest_run();
  return run != nullptr && run->second.subscription == subscription ? run->second.tags.first : 0;
}

std::uint64_t TagMap::oldest_held() const {
  const auto* const run = oldest_run();
  return run == nullptr ? 0 : run->first - run->second.tags.count() + 1;
}

std::uint64_t TagMap::written_through(ConsumerId subscription) const {
  const auto found = progress_.find(subscription);
  return found == progress_.end() ? 0 : found->second.written_through;
}

TagMap::Settled TagMap::settle(const v1::Settle& settle) {
  Settled settled;
  for (v1::SettledTags tags : settle.settled()) {
    // Each of the range's parts gets a copy of the reason.
    if (!tags.reason().empty()) tags.set_reason(failure_reason(tags.reason()));
    if (const char* invalid = check_settled_tags(tags)) {
      settled.invalid = invalid;
    } else if (take(tags, settled) <= tags.tags().last() - tags.tags().first()) {
      // Without this map, the consumer kept no record of the tags that it had lost.
      if (tags.tags().last() <= joined_at_) {
        settled.stale = true;
      } else {
        settled.invalid = fmt::format("a tag from {} to {} is unknown or already settled",
                                      tags.tags().first(), tags.tags().last());
      }
    }
  }
  return settled;
}

std::uint64_t TagMap::take(const v1::SettledTags& tags, Settled& settled) {
  std::uint64_t taken = 0;
  for (auto at = open_.lower_bound(tags.tags().first()); at != open_.end();) {
    const auto [last, run] = *at;
    const std::uint64_t first = last - run.tags.count() + 1;
    if (first > tags.tags().last()) break;
    const std::uint64_t low = std::max(first, tags.tags().first());
    const std::uint64_t high = std::min(last, tags.tags().last());
    const NumberRange own{run.tags.first + (low - first), run.tags.first + (high - first)};
    taken += own.count();
    Progress& of_run = progress_.at(run.subscription);
    const bool is_lost = run.is_lost;
    settled.stale |= is_lost;
    if (!is_lost) {
      v1::SettledTags& part = *settled.parts[run.subscription].settle.add_settled() = tags;
      part.mutable_tags()->set_first(own.first);
      part.mutable_tags()->set_last(own.last);
    }
    if (tags.outcome() == v1::OUTCOME_EXTEND) {
      ++at;
      continue;
    }
    if (!is_lost) {
      settled.parts[run.subscription].ended += own.count();
      of_run.unsettled -= own.count();
      unsettled_ -= own.count();
    }
    at = open_.erase(at);
    if (first < low) open_[low - 1] = {run.subscription, {run.tags.first, own.first - 1}, is_lost};
    if (high < last) open_[last] = {run.subscription, {own.last + 1, run.tags.last}, is_lost};
  }
  return taken;
}

std::map<ConsumerId, std::uint64_t> TagMap::receive(std::uint64_t tag) {
  std::map<ConsumerId, std::uint64_t> received;
  for (auto at = unreceived_.begin(); at != unreceived_.end(); at = unreceived_.erase(at)) {
    const auto& [last, run] = *at;
    if (last - run.tags.count() >= tag) break;
    received[run.subscription] = run.tags.last - (last - std::min(last, tag));
    if (last > tag) break;
  }
  return received;
}

std::uint64_t TagMap::tag_of(ConsumerId subscription, std::uint64_t own_tag) const {
  RangeSet own_tags;
  own_tags.add({own_tag, own_tag});
  const RangeSet tags = tags_of(subscription, own_tags);
  return tags.empty() ? 0 : tags.front().first;
}

RangeSet TagMap::tags_of(ConsumerId subscription, const RangeSet& own_tags) const {
  RangeSet tags;
  for (const auto& [last, run] : open_) {
    if (run.subscription != subscription) continue;
    for (const NumberRange& own : ranges_within(own_tags, run.tags))
      tags.add({last - (run.tags.last - own.first), last - (run.tags.last - own.last)});
  }
  return tags;
}

}  // namespace segue::router
