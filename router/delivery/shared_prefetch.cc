#include "router/delivery/shared_prefetch.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "common/base/check.h"
#include "common/messages/message_batch.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

namespace {

/// How long a message may wait here for a full prefetch limit before it returns to its queue.
constexpr Duration kMaxUnsentWait = std::chrono::milliseconds(10);
/// Only a pause of the router makes a message wait this long.
constexpr std::int64_t kStaleUnsentMs = 100;
/// How long a grant may stay unused before a barrier checks whether its source is empty.
constexpr Duration kProbeDelay = std::chrono::milliseconds(2);
/// How long a node that does not answer may keep room from the other sources.
constexpr Duration kMaxGrantWait = std::chrono::milliseconds(100);
/// After this many unused grants in a row, all sources are asked at once and not one by one.
constexpr int kMaxMisses = 2;
/// The most messages by which a new consumer catches up with those that have filled the limit.
constexpr std::uint64_t kMaxHeadStart = 100;

/// Returns `count` messages of `batch`, starting at its message `first`.
SharedPrefetch::Batch slice(const SharedPrefetch::Batch& batch, std::uint32_t first,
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
  copy(whole.retry_count(), part.mutable_retry_count());
  copy(whole.offsets(), part.mutable_offsets());
  copy(whole.keys(), part.mutable_keys());
  part.set_client_keeps_order(whole.client_keeps_order());
  return {batch.source, batch.first_tag + first, count, part.SerializeAsString(),
          (*messages)->body_run(first, count)};
}

}  // namespace

// ---- consumers and limits

void SharedPrefetch::set_limit(std::uint32_t limit) {
  limit_ = limit == 0 ? kUnlimited : limit;
  for (const auto& [id, member] : members_) reset(member);
}

void SharedPrefetch::set_consumer(ConsumerId consumer, std::uint32_t limit, bool paused) {
  Member& member = members_[consumer];
  member.id = consumer;
  member.limit = limit == 0 ? kUnlimited : limit;
  member.is_paused = paused;
  reset(member);
}

void SharedPrefetch::set_one_at_a_time(ConsumerId consumer, bool is_on) {
  Member& member = members_.at(consumer);
  member.takes_one = is_on;
  reset(member);
}

void SharedPrefetch::reset(const Member& member) {
  for (const ConsumerId id : member.sources) {
    Source& source = sources_.at(id);
    revoke(source);
    if (member.is_paused) give_back(source);
    update(source);
  }
}

void SharedPrefetch::add_source(ConsumerId consumer, ConsumerId id, std::uint64_t held,
                                bool may_have_backlog) {
  Member& member = members_.at(consumer);
  Source& source = sources_[id];
  source.id = id;
  source.member = &member;
  source.held = held;
  source.has_backlog = may_have_backlog;
  member.sources.insert(id);
  member.used += held;
  used_ += held;
  update(source);
}

void SharedPrefetch::remove_source(ConsumerId id) {
  on_lost(id);
  Member& member = *sources_.at(id).member;
  member.sources.erase(id);
  if (member.sources.empty()) members_.erase(ConsumerId(member.id));
  changed_.erase(id);
  sources_.erase(id);
}

std::uint64_t SharedPrefetch::limit_of(const Member& member) const {
  return std::min(limit_, member.own_limit());
}

std::uint64_t SharedPrefetch::room_of(const Member& member) const {
  const auto left = [](std::uint64_t limit, std::uint64_t used) {
    return limit - std::min(limit, used);
  };
  return std::min(left(limit_, used_), left(member.own_limit(), member.used));
}

std::uint64_t SharedPrefetch::share_of(const Member& member) const {
  const std::uint64_t of_member = std::min(limit_ / members_.size(), member.own_limit());
  return std::max<std::uint64_t>(1, of_member / member.sources.size());
}

// A lead keeps batches large, and saves a change of windows for most settles.
std::uint64_t SharedPrefetch::source_lead(const Member& member) const {
  return std::max<std::uint64_t>(1, share_of(member) / 2);
}

std::uint64_t SharedPrefetch::member_lead() const {
  return std::max<std::uint64_t>(1, limit_ / members_.size() / 2);
}

// ---- events

void SharedPrefetch::on_delivery(Batch batch, bool has_backlog) {
  Source& source = sources_.at(batch.source);
  if (source.is_returning) return output_.release(batch);
  misses_ = source.member->misses = 0;
  if (source.unsent.empty()) source.since = time_.now;
  source.has_backlog = has_backlog;
  source.is_asked = source.is_probed = false;
  if (source.unsent.empty()) source.unsent_since_ms = time_.wall_ms;
  source.unsent_count += batch.count;
  source.unsent.push_back(std::move(batch));
  write_granted(source);
  if (!has_backlog) revoke(source);
  if (source.member->is_paused) give_back(source);
  update(source);
}

void SharedPrefetch::on_settled(ConsumerId id, std::uint64_t count) {
  Source& source = sources_.at(id);
  Member& member = *source.member;
  SEGUE_CHECK(count <= source.held);
  source.held -= count;
  member.used -= count;
  used_ -= count;
  update(source);
  // A source that keeps its room needs no new window.
  if (order_.is_within(member, member_lead()) &&
      member.order.is_within(source, source_lead(member))) {
    grant(source, count);
  }
}

void SharedPrefetch::on_lost(ConsumerId id, std::uint64_t held) {
  Source& source = sources_.at(id);
  revoke(source);
  source.member->used = source.member->used - source.held + held;
  used_ = used_ - std::exchange(source.held, held) + held;
  source.unsent.clear();
  source.unsent_count = 0;
  source.has_backlog = source.is_asked = false;
  update(source);
}

void SharedPrefetch::on_barrier(ConsumerId id) {
  const auto found = sources_.find(id);
  if (found == sources_.end() || --found->second.barriers > 0) return;
  Source& source = found->second;
  if (std::exchange(source.is_returning, false)) source.since = time_.now;
  if (source.is_probed) on_empty(source);
  update(source);
}

// ---- turns

void SharedPrefetch::serve() {
  while (has_room() && order_.next() != nullptr) {
    const Member& member = *order_.next();
    grant(*member.order.next(), source_lead(member));
  }
  for (const ConsumerId id : std::exchange(changed_, {})) send_window(sources_.at(id));
}

void SharedPrefetch::update(Source& source) {
  Member& member = *source.member;
  // Without a limit, no room needs to be reserved.
  if (limit_of(member) == kUnlimited) source.has_backlog = source.is_asked = false;
  if (source.has_backlog || !source.unsent.empty()) {
    member.order.join(source, source_lead(member) + 1);
  } else {
    member.order.leave(source);
  }
  if (member.order.next() != nullptr && !member.is_paused && member.used < member.own_limit()) {
    const bool is_new = member.turn.served == 0;
    order_.join(member, is_new ? std::min(limit_, kMaxHeadStart) : member_lead() + 1);
  } else {
    order_.leave(member);
  }
  if (source.granted > 0 || source.is_asked || !source.unsent.empty()) {
    if (watched_.insert(source.id).second) source.since = time_.now;
  } else {
    watched_.erase(source.id);
  }
  changed_.insert(source.id);
}

void SharedPrefetch::grant(Source& source, std::uint64_t count) {
  Member& member = *source.member;
  count = std::min(count, room_of(member));
  if (!source.has_backlog) count = std::min(count, source.unsent_count);
  source.granted += count;
  member.used += count;
  used_ += count;
  member.order.set_served(source, source.turn.served + count);
  order_.set_served(member, member.turn.served + count);
  write_granted(source);
  update(source);
}

void SharedPrefetch::revoke(Source& source) {
  Member& member = *source.member;
  source.is_probed = false;
  const std::uint64_t count = std::exchange(source.granted, 0);
  if (count == 0) return;
  member.used -= count;
  used_ -= count;
  member.order.set_served(source, source.turn.served - count);
  order_.set_served(member, member.turn.served - count);
}

void SharedPrefetch::write_granted(Source& source) {
  // The node may have dropped the link meanwhile, and given the messages to another consumer.
  if (time_.wall_ms - source.unsent_since_ms >= kStaleUnsentMs) give_back(source);
  while (source.granted > 0 && !source.unsent.empty()) {
    Batch batch = std::move(source.unsent.front());
    source.unsent.pop_front();
    if (batch.count > source.granted) {
      const auto count = static_cast<std::uint32_t>(source.granted);
      source.unsent.push_front(slice(batch, count, batch.count - count));
      batch = slice(batch, 0, count);
    }
    source.unsent_count -= batch.count;
    source.granted -= batch.count;
    source.held += batch.count;
    written_at_ = time_.now;
    output_.write(batch);
    if (std::exchange(source.member->is_starting, false)) reset(*source.member);
  }
}

// ---- windows

std::uint64_t SharedPrefetch::window_of(const Source& source) const {
  const Member& member = *source.member;
  if (member.is_paused || source.is_returning) return 0;
  // With a smaller window, the node would drop or expire a burst for which the client has room.
  if (!source.has_backlog) return std::min(limit_, member.limit);
  const std::uint64_t taken = source.held + source.unsent_count + source.granted;
  const bool may_exceed_grant = source.is_asked && source.granted == 0;
  return may_exceed_grant ? std::min(limit_of(member), taken + share_of(member)) : taken;
}

void SharedPrefetch::send_window(Source& source) {
  const std::uint64_t window = window_of(source);
  if (std::exchange(source.window, window) != window) output_.set_window(source.id, window);
}

// ---- unused room and overdue messages

void SharedPrefetch::review() {
  serve();
  for (const ConsumerId id : std::set(watched_)) {
    Source& source = sources_.at(id);
    const Duration waited = time_.now - source.since;
    if (!source.unsent.empty()) {
      // A client that has been busy for a while is unlikely to make room soon.
      if (std::max(waited, time_.now - written_at_) >= kMaxUnsentWait) give_back(source);
    } else if (waited >= kMaxGrantWait) {
      on_empty(source);
    } else if (source.barriers == 0 && (source.is_asked || waited >= kProbeDelay)) {
      send_window(source);
      source.is_probed = true;
      ++source.barriers;
      output_.send_barrier(id);
    }
    update(source);
  }
  serve();
}

void SharedPrefetch::give_back(Source& source) {
  if (source.unsent.empty()) return;
  source.has_backlog = source.is_returning = true;
  // Pause the source first, or it would get the same messages again.
  send_window(source);
  for (const Batch& batch : std::exchange(source.unsent, {})) output_.release(batch);
  source.unsent_count = 0;
  ++source.barriers;
  output_.send_barrier(source.id);
}

void SharedPrefetch::on_empty(Source& source) {
  revoke(source);
  source.has_backlog = false;
  if (std::exchange(source.is_asked, false)) return;
  if (has_limit() && ++misses_ == kMaxMisses) {
    misses_ = 0;
    for (auto& [id, member] : members_) ask_sources(member);
  } else if (++source.member->misses == kMaxMisses) {
    ask_sources(*source.member);
  }
}

void SharedPrefetch::ask_sources(Member& member) {
  member.misses = 0;
  for (const ConsumerId id : member.sources) {
    Source& source = sources_.at(id);
    if (member.is_paused || !source.has_backlog || watched_.contains(id)) continue;
    source.is_asked = true;
    update(source);
  }
}

}  // namespace segue::router
