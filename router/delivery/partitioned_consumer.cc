#include "router/delivery/partitioned_consumer.h"

#include <fmt/core.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "common/base/check.h"
#include "common/protocol/message_batch.h"
#include "router/delivery/consumer.h"

namespace segue::router {

namespace {

/// How long messages above the limit may be withheld from other consumers.
constexpr Duration kMaxExcessWait = std::chrono::milliseconds(50);

/// Returns `count` messages of `batch`, starting at its message `first`.
PartitionedConsumer::Batch slice(const PartitionedConsumer::Batch& batch, std::uint32_t first,
                                 std::uint32_t count) {
  v1::RawDeliveryBatch whole;
  SEGUE_CHECK(whole.ParseFromString(batch.messages));
  const auto messages =
      MessageBatch::parse(SharedBytes::from(std::move(*whole.mutable_messages())), batch.bodies);
  SEGUE_CHECK(messages.is_ok() && first + count <= (*messages)->count());
  MessageBatchBuilder builder;
  builder.add(*messages, first, count);
  v1::RawDeliveryBatch part;
  part.set_messages(builder.take().batch);
  const auto copy = [&](const auto& from, auto* to) {
    if (!from.empty()) to->Add(from.begin() + first, from.begin() + first + count);
  };
  copy(whole.redelivered(), part.mutable_redelivered());
  copy(whole.delivery_count(), part.mutable_delivery_count());
  decltype(batch.keys) keys;
  copy(batch.keys, &keys);
  return {batch.member,
          batch.first_tag + first,
          count,
          part.SerializeAsString(),
          (*messages)->body_run(first, count),
          batch.arrived,
          std::move(keys)};
}

}  // namespace

PartitionedConsumer::PartitionedConsumer(Output& output, std::size_t& entries, ConsumerId first,
                                         bool no_ack, std::uint64_t last_tag,
                                         const RangeSet& unsettled)
    : output_(output),
      entries_(entries),
      no_ack_(no_ack),
      last_tag_(last_tag),
      joined_at_(last_tag),
      unsettled_(unsettled.count()) {
  members_[first] = {.unsettled = unsettled_, .written_through = last_tag};
  for (const auto& [low, high] : unsettled.ranges()) open_[high] = {first, {low, high}};
  if (last_tag > 0) unreceived_[last_tag] = {first, {1, last_tag}};
  entries_ += this->entries();
}

void PartitionedConsumer::remove(ConsumerId member) {
  on_lost(member);
  std::erase(turns_, member);
  members_.erase(member);
}

std::vector<ConsumerId> PartitionedConsumer::members() const {
  std::vector<ConsumerId> ids;
  for (const auto& [id, member] : members_) ids.push_back(id);
  return ids;
}

// ---- limits

std::uint32_t PartitionedConsumer::share() const {
  return prefetch_ == 0 ? 0 : std::max(1u, prefetch_ / partitions_);
}

std::uint64_t PartitionedConsumer::room() const {
  return prefetch_ == 0 || no_ack_ ? UINT64_MAX
                                   : prefetch_ - std::min<std::uint64_t>(prefetch_, unsettled_);
}

void PartitionedConsumer::set_limit(std::uint32_t prefetch, std::uint32_t partitions) {
  prefetch_ = prefetch;
  partitions_ = partitions;
  reset_limits();
}

void PartitionedConsumer::reset_limits() {
  for (auto& [id, member] : members_) {
    if (std::exchange(member.limit, share()) != share()) update(id);
  }
}

void PartitionedConsumer::set_paused(bool paused) {
  if (std::exchange(paused_, paused) == paused) return;
  for (const auto& [id, member] : members_) update(id);
  if (paused) release_waiting();
}

void PartitionedConsumer::pause(ConsumerId id) {
  if (std::exchange(members_.at(id).paused, true)) return;
  turns_.push_back(id);
  update(id);
}

std::size_t PartitionedConsumer::resume(std::size_t count) {
  std::size_t resumed = 0;
  std::erase_if(turns_, [&](ConsumerId id) {
    Member& member = members_.at(id);
    // A message that is still on its way would overtake the released ones.
    if (resumed == count || member.awaited_quiets > 0) return false;
    member.paused = false;
    update(id);
    ++resumed;
    return true;
  });
  return resumed;
}

void PartitionedConsumer::on_quiet(ConsumerId member) {
  if (const auto found = members_.find(member); found != members_.end())
    --found->second.awaited_quiets;
  if (room() > 0) output_.review_soon(member);
}

void PartitionedConsumer::review(TimePoint now) {
  if (!waiting_.empty() && now - waiting_.front().arrived >= kMaxExcessWait) release_waiting();
  if (!waiting_.empty() || room() == 0 || resume(turns_.size()) > 0 || room() == UINT64_MAX) return;
  const auto is_full = [](const auto& entry) {
    return entry.second.unsettled >= entry.second.limit;
  };
  auto full = static_cast<std::uint64_t>(std::ranges::count_if(members_, is_full));
  std::uint64_t left = room();
  for (auto& entry : members_) {
    if (left == 0 || !is_full(entry)) continue;
    const std::uint64_t more = (left + full - 1) / full;
    entry.second.limit = static_cast<std::uint32_t>(entry.second.unsettled + more);
    update(entry.first);
    left -= more;
    --full;
  }
}

// ---- deliveries

void PartitionedConsumer::on_delivery(Batch batch) {
  const TimePoint now = batch.arrived;
  if (members_.at(batch.member).awaited_quiets > 0) return output_.release(batch);
  waiting_.push_back(std::move(batch));
  fill(now);
  if (waiting_.empty()) return;
  std::uint64_t excess = 0;
  for (const Batch& waiting : waiting_) excess += waiting.count;
  if (paused_ || pace_ > kMaxExcessWait / static_cast<Duration::rep>(excess)) release_waiting();
}

void PartitionedConsumer::fill(TimePoint now) {
  while (!waiting_.empty() && room() > 0 && (!paused_ || no_ack_)) {
    if (unsettled_ == 0) busy_since_ = now;
    Batch batch = std::move(waiting_.front());
    waiting_.pop_front();
    if (batch.count > room()) {
      const auto count = static_cast<std::uint32_t>(room());
      waiting_.push_front(slice(batch, count, batch.count - count));
      batch = slice(batch, 0, count);
    }
    write(batch);
  }
}

void PartitionedConsumer::write(Batch& batch) {
  const Run run{batch.member, {batch.first_tag, batch.first_tag + batch.count - 1}};
  Member& member = members_.at(batch.member);
  member.written_through = run.tags.last;
  last_tag_ += batch.count;
  entries_ -= entries();
  unreceived_.emplace_hint(unreceived_.end(), last_tag_, run);
  if (!no_ack_) {
    open_.emplace_hint(open_.end(), last_tag_, run);
    member.unsettled += batch.count;
    unsettled_ += batch.count;
  }
  entries_ += entries();
  output_.write(last_tag_ - batch.count + 1, batch);
}

void PartitionedConsumer::release_waiting() {
  if (waiting_.empty()) return;
  reset_limits();
  const std::deque<Batch> released = std::exchange(waiting_, {});
  for (const Batch& batch : released) {
    pause(batch.member);
    if (int& awaited = members_.at(batch.member).awaited_quiets; awaited == 0) {
      ++awaited;
      output_.await_quiet(batch.member);
    }
  }
  for (const Batch& batch : released) output_.release(batch);
}

void PartitionedConsumer::on_lost(ConsumerId member) {
  Member& lost = members_.at(member);
  unsettled_ -= std::exchange(lost.unsettled, 0);
  lost.lost_through = lost.written_through;
  std::erase_if(waiting_, [&](const Batch& batch) { return batch.member == member; });
}

// ---- settles and receipts

PartitionedConsumer::Settled PartitionedConsumer::settle(const v1::Settle& settle, TimePoint now) {
  Settled settled;
  const std::uint64_t before = unsettled_;
  entries_ -= entries();
  for (const v1::SettledTags& tags : settle.settled()) {
    if (const char* invalid = check_settled_tags(tags)) {
      settled.invalid = invalid;
    } else if (take(tags, settled) <= tags.tags().last() - tags.tags().first()) {
      // The ordinary consumer kept no record of the tags that it has lost.
      if (tags.tags().last() <= joined_at_) {
        settled.stale = true;
      } else {
        settled.invalid = fmt::format("a tag from {} to {} is unknown or already settled",
                                      tags.tags().first(), tags.tags().last());
      }
    }
  }
  entries_ += entries();
  if (unsettled_ == before) return settled;
  const Duration took =
      (now - std::exchange(busy_since_, now)) / static_cast<Duration::rep>(before - unsettled_);
  pace_ = pace_ == Duration::max() ? took : (3 * pace_ + took) / 4;
  // Pass the turn on, or the members that the client has just served would take the room again.
  for (const auto& [id, part] : settled.parts) {
    if (!waiting_.empty() || members_.at(id).paused || resume(1) == 0) continue;
    pause(id);
  }
  if (!turns_.empty()) output_.review_soon(turns_.front());
  return settled;
}

std::uint64_t PartitionedConsumer::take(const v1::SettledTags& tags, Settled& settled) {
  std::uint64_t taken = 0;
  for (auto at = open_.lower_bound(tags.tags().first()); at != open_.end();) {
    const auto [last, run] = *at;
    const std::uint64_t first = last - run.tags.count() + 1;
    if (first > tags.tags().last()) break;
    const std::uint64_t low = std::max(first, tags.tags().first());
    const std::uint64_t high = std::min(last, tags.tags().last());
    const NumberRange own{run.tags.first + (low - first), run.tags.first + (high - first)};
    taken += own.count();
    const auto member = members_.find(run.member);
    const bool is_lost = member == members_.end() || own.last <= member->second.lost_through;
    settled.stale |= is_lost;
    if (!is_lost) {
      v1::SettledTags& part = *settled.parts[run.member].add_settled() = tags;
      part.mutable_tags()->set_first(own.first);
      part.mutable_tags()->set_last(own.last);
    }
    if (tags.outcome() == v1::OUTCOME_EXTEND) {
      ++at;
      continue;
    }
    if (!is_lost) {
      member->second.unsettled -= own.count();
      unsettled_ -= own.count();
    }
    at = open_.erase(at);
    if (first < low) open_[low - 1] = {run.member, {run.tags.first, own.first - 1}};
    if (high < last) open_[last] = {run.member, {own.last + 1, run.tags.last}};
  }
  return taken;
}

std::map<ConsumerId, std::uint64_t> PartitionedConsumer::receive(std::uint64_t tag) {
  std::map<ConsumerId, std::uint64_t> received;
  for (auto at = unreceived_.begin(); at != unreceived_.end();
       at = unreceived_.erase(at), --entries_) {
    const auto& [last, run] = *at;
    if (last - run.tags.count() >= tag) break;
    received[run.member] = run.tags.last - (last - std::min(last, tag));
    if (last > tag) break;
  }
  return received;
}

std::uint64_t PartitionedConsumer::tag_of(ConsumerId member, std::uint64_t own_tag) const {
  for (const auto& [last, run] : open_) {
    if (run.member == member && run.tags.first <= own_tag && own_tag <= run.tags.last)
      return last - (run.tags.last - own_tag);
  }
  return 0;
}

}  // namespace segue::router
