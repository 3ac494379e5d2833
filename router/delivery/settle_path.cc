#include "router/delivery/settle_path.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "common/base/ranges_within.h"
#include "router/base/errors.h"

namespace segue::router {

namespace {

// Limits how many of a session's acks, rejects and requeues may be awaiting a node's confirmation.
constexpr std::size_t kMaxSettleConfirms = 65536;

v1::Error stale_error() {
  return make_error(
      Code::kShardUnavailable, "",
      "cannot settle deliveries that were lost when the link to the node was reset; the "
      "messages will be redelivered");
}

/// Records a settle's error in `join`. Returns true if `invalid` is empty.
bool note_errors(const SettleConfirms::JoinPtr& join, bool stale, const std::string& invalid) {
  if (stale) join->error = stale_error();
  if (!invalid.empty())
    join->error = make_error(Code::kPreconditionFailed, "", "settle: " + invalid);
  return invalid.empty();
}

}  // namespace

void send_settle_error(Session& session, const v1::Error& error) {
  v1::RouterFrame frame;
  *frame.mutable_settle_ok()->mutable_error() = error;
  session.send(frame);
}

Consumer* SettlePath::on_settle(Session& session, const v1::Settle& settle) {
  if (settle.confirm_id() != 0 && confirms_.pending_count(session.id()) >= kMaxSettleConfirms) {
    session.close(
        Code::kResourceError,
        fmt::format("more than {} settles are awaiting confirmation", kMaxSettleConfirms));
    return nullptr;
  }
  const JoinPtr join = SettleConfirms::begin(session.id(), settle.confirm_id());
  Consumer* const consumer = consumers_.find(session.id(), settle.consumer());
  bool valid = false;
  if (consumer == nullptr) {
    valid = settle.consumer() == 0 ? settle_gets(settle, join) : settle_removed(settle, join);
  } else {
    std::optional<CrashCulprit> crash;
    if (settle.follows_crash())
      crash =
          find_culprit(consumers_.of(session.id()), gets_.has_unsettled(session.id()), time_.now);
    valid = consumer->tags ? settle_mapped(*consumer, settle, join, crash)
                           : forward(consumer->first(), settle, join, crash);
    consumers_.recount(*consumer);
    consumer->note_extensions(settle, time_.now);
  }
  // A confirmation is sent once all nodes involved have replied. Without one, only invalid delivery
  // tags are reported.
  if (join->confirm_id != 0) {
    confirms_.finish(join);
  } else if (!valid) {
    send_settle_error(session, *join->error);
  }
  return consumer;
}

bool SettlePath::settle_mapped(Consumer& consumer, const v1::Settle& settle, const JoinPtr& join,
                               const std::optional<CrashCulprit>& crash) {
  const TagMap::Settled settled = consumer.tags->settle(settle);
  std::uint64_t last_tag = 0;
  for (const v1::SettledTags& tags : settle.settled()) {
    if (!tags.unseen()) last_tag = std::max(last_tag, tags.tags().last());
  }
  // A settle also reports the earlier deliveries as received, including those of other partitions.
  on_received(consumer, last_tag, 0);
  flow_.on_settled(consumer, settled);
  for (const auto& [id, part] : settled.parts)
    forward(*consumers_.find(id), part.settle, join, crash);
  flow_.review_trials(consumer);
  return note_errors(join, settled.stale, settled.invalid);
}

bool SettlePath::forward(Subscription& subscription, const v1::Settle& settle, const JoinPtr& join,
                         const std::optional<CrashCulprit>& crash) {
  TranslatedSettle translated = translate(subscription, settle);
  const bool valid = note_errors(join, translated.stale, translated.invalid);
  if (translated.settle.settled_size() == 0) return valid;
  if (subscription.hold != Subscription::Hold::kConfirmed) {
    postpone(subscription, translated.settle, join);
    return valid;
  }
  if (crash) *translated.settle.mutable_crash() = crash->for_node_of(subscription.id);
  for (const v1::SettledTags& settled : translated.settle.settled()) {
    if (settled.outcome() == v1::OUTCOME_EXTEND) continue;
    const NumberRange numbers{settled.tags().first(), settled.tags().last()};
    if (settled.outcome() != v1::OUTCOME_ACK) subscription.held.forget(numbers);
    subscription.add_settled(numbers);
    const auto receipt = receipts_.find(subscription.id);
    if (receipt != receipts_.end() && receipt->second.tag <= numbers.last) {
      receipts_.erase(receipt);  // the node takes the settle as a receipt
    }
  }
  if (join->confirm_id != 0) {
    translated.settle.set_confirm_id(confirms_.add(join, *subscription.route, subscription.id));
  }
  const std::uint64_t max_waiting = max_waiting_acks(subscription, translated.settle);
  routes_.send(*subscription.route, std::move(translated.settle), max_waiting);
  return valid;
}

void SettlePath::postpone(Subscription& subscription, const v1::PeerSettle& settle,
                          const JoinPtr& join) {
  v1::Settle kept;
  for (const v1::SettledTags& settled : settle.settled()) {
    // An extension needs no forwarding, because a reclaim restarts the timeout.
    if (settled.outcome() == v1::OUTCOME_EXTEND) continue;
    // Keeping each delivery only once bounds the memory.
    for (const NumberRange& open :
         ranges_outside(subscription.settled, {settled.tags().first(), settled.tags().last()})) {
      for (const NumberRange& part : ranges_outside(subscription.postponed_numbers, open)) {
        subscription.postponed_numbers.add(part);
        v1::Range& tags = *(*kept.add_settled() = settled).mutable_tags();
        tags.set_first(part.first);
        tags.set_last(part.last);
      }
    }
  }
  const bool has_work = std::ranges::any_of(settle.settled(), [](const v1::SettledTags& settled) {
    return settled.outcome() != v1::OUTCOME_EXTEND;
  });
  if (kept.settled().empty()) {
    note_errors(join, /*stale=*/has_work, "");
    return;
  }
  const std::uint64_t confirm_id =
      join->confirm_id == 0
          ? 0
          : confirms_.postpone(join, *subscription.route, subscription.id, time_.now + max_wait_);
  subscription.postponed.push_back({std::move(kept), confirm_id});
}

void SettlePath::forward_postponed(Subscription& subscription) {
  subscription.postponed_numbers.clear();
  for (const auto& [settle, confirm_id] : std::exchange(subscription.postponed, {})) {
    const JoinPtr join = confirms_.resume(confirm_id);
    forward(subscription, settle, join ? join : SettleConfirms::begin({}, 0), std::nullopt);
    if (join) confirms_.finish(join);
  }
}

// Fails an ack, reject or requeue whose consumer does not exist. The delivery tags are reported as
// stale if they were revoked, or issued before the connection to the node was lost. Otherwise they
// are reported as invalid.
bool SettlePath::settle_removed(const v1::Settle& settle, const JoinPtr& join) {
  std::uint64_t stale_tag = 0;
  if (const SessionConsumers* state = consumers_.find(join->session)) {
    const auto found = state->stale_tags.find(settle.consumer());
    if (found != state->stale_tags.end()) stale_tag = found->second;
  }
  const auto is_stale = [&](const v1::SettledTags& settled) {
    return check_settled_tags(settled) == nullptr &&
           (settled.was_revoked() || settled.tags().last() <= stale_tag);
  };
  if (!settle.settled().empty() && std::ranges::all_of(settle.settled(), is_stale))
    return note_errors(join, /*stale=*/true, "");
  return note_errors(
      join, /*stale=*/false,
      fmt::format("the session has no consumer {} with unsettled deliveries", settle.consumer()));
}

bool SettlePath::settle_gets(const v1::Settle& settle, const JoinPtr& join) {
  const GetDeliveries::Settled settled = gets_.deliveries(join->session).settle(settle);
  for (const GetDeliveries::Part& part : settled.parts)
    forward(*part.subscription, part.settle, join, std::nullopt);
  return note_errors(join, /*stale=*/false, settled.invalid);
}

// ---- receipts

void SettlePath::on_received(Consumer& consumer, std::uint64_t tag,
                             std::optional<std::uint64_t> bytes) {
  if (!consumer.tags) return add_receipt(consumer.id(), tag, bytes);
  for (const auto& [id, own_tag] : consumer.tags->receive(tag)) add_receipt(id, own_tag, bytes);
  consumers_.recount(consumer);
}

void SettlePath::add_receipt(ConsumerId id, std::uint64_t tag, std::optional<std::uint64_t> bytes) {
  // Far below the 64 KiB for which a node assumes that a client has seen unreported deliveries.
  constexpr std::uint64_t kMaxUnreportedBytes = 8 << 10;
  if (Subscription* const subscription = consumers_.find(id)) subscription->on_sent(tag);
  if (receipts_.empty()) timer_ = time_.now + std::chrono::milliseconds(2);
  Receipt& receipt = receipts_[id];
  receipt = {tag, receipt.bytes + bytes.value_or(kMaxUnreportedBytes)};
  if (receipt.bytes < kMaxUnreportedBytes) return;
  receipts_.erase(id);
  send_receipt(id, tag);
}

void SettlePath::run_timers() {
  if (time_.now < next_timer()) return;
  for (const auto& [id, receipt] : std::exchange(receipts_, {})) send_receipt(id, receipt.tag);
}

void SettlePath::send_receipt(ConsumerId id, std::uint64_t tag) {
  const Subscription* const subscription = consumers_.find(id);
  if (subscription == nullptr || subscription->state == Subscription::State::kWaiting) return;
  if (tag == 0 || tag > subscription->delivered) return;
  v1::ConsumerCommand command;
  command.set_consumer(id.value);
  command.set_received(tag);
  routes_.send(*subscription->route, std::move(command));
}

}  // namespace segue::router
