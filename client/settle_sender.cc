#include "client/settle_sender.h"

#include <utility>

#include "client/wire/convert.h"

namespace segue::client {

namespace {

// Limits the Settle frames that await a SettleOk, because the router treats a client with thousands
// of queued replies as unresponsive.
constexpr std::size_t kMaxSettlesInFlight = 1000;

void add_range(v1::Settle* settle, const SettledRange& range) {
  v1::SettledTags* tags = settle->add_settled();
  tags->mutable_tags()->set_first(range.first);
  tags->mutable_tags()->set_last(range.last);
  tags->set_outcome(range.outcome);
  tags->set_delay_ms(range.delay_ms);
  tags->set_unseen(range.unseen);
  tags->set_was_revoked(range.was_revoked);
  if (!range.reason.empty()) tags->set_reason(range.reason);
}

}  // namespace

void SettleSender::ConfirmedSettle::complete(const Status& status) const {
  if (status || !consumer->has_ended(ids.first)) return done->set_value(status);
  // A claim can fail after the settlement was sent. That is a lost session, not the caller's error.
  done->set_value(Error{ErrorCode::kDisconnected, status.error().entity, status.error().text});
}

void SettleSender::send(std::uint64_t consumer, const std::vector<SettledRange>& tags,
                        LinkWriter& writer) {
  write(consumer, tags, nullptr, writer);
}

void SettleSender::add_confirmed(std::shared_ptr<ConsumerCore> consumer, SettledRange ids,
                                 Done done) {
  unsent_.push_back({std::move(consumer), std::move(ids), std::move(done)});
}

void SettleSender::send_confirmed(std::uint64_t session, TimePoint now, LinkWriter* writer) {
  std::vector<ConfirmedSettle> waiting;
  for (; !unsent_.empty() && unanswered_.size() < kMaxSettlesInFlight; unsent_.pop_front()) {
    ConfirmedSettle& settle = unsent_.front();
    const Result<std::vector<SettledRange>> tags =
        settle.consumer->take_confirmed(writer == nullptr ? 0 : session, settle.ids, now);
    if (!tags) {
      settle.done->set_value(tags.error());
    } else if (tags->empty()) {
      waiting.push_back(std::move(settle));
    } else {
      write(settle.consumer->number(), *tags, std::bind_front(&ConfirmedSettle::complete, settle),
            *writer);
    }
  }
  unsent_.insert(unsent_.begin(), waiting.begin(), waiting.end());
}

void SettleSender::flush(const Done& done, LinkWriter* writer) {
  if (writer == nullptr || !std::exchange(has_unconfirmed_, false)) return done->set_value({});
  // The router reads in order, so its reply to an empty Settle covers the earlier ones.
  write(0, {}, [done](const Status&) { done->set_value({}); }, *writer);
}

void SettleSender::on_settle_ok(const v1::SettleOk& reply) {
  const auto at = unanswered_.find(reply.confirm_id());
  if (at == unanswered_.end()) return;
  const Settled settled = std::move(at->second);
  unanswered_.erase(at);
  settled(reply.has_error() ? Status(from_wire(reply.error())) : Status());
}

void SettleSender::end_session(const Error& reason) {
  has_unconfirmed_ = false;
  const Error lost{
      ErrorCode::kDisconnected, reason.entity,
      "the connection was lost before the ack was confirmed; the messages may be redelivered: " +
          reason.text};
  for (const auto& [id, settled] : std::exchange(unanswered_, {})) settled(lost);
}

void SettleSender::write(std::uint64_t consumer, const std::vector<SettledRange>& tags,
                         Settled settled, LinkWriter& writer) {
  v1::ClientFrame frame;
  v1::Settle* settle = frame.mutable_settle();
  settle->set_consumer(consumer);
  // Reasons could otherwise exceed a router's smallest frame limit, 64 KiB.
  constexpr std::size_t kMaxReasonBytesPerFrame = 32 << 10;
  std::size_t reason_bytes = 0;
  for (const SettledRange& range : tags) {
    if (reason_bytes > kMaxReasonBytesPerFrame) {
      writer.send(frame);
      settle->clear_settled();
      reason_bytes = 0;
    }
    add_range(settle, range);
    reason_bytes += range.reason.empty() ? 0 : range.reason.size() + 32;
  }
  if (settled) {
    settle->set_confirm_id(++last_confirm_id_);
    unanswered_.emplace(last_confirm_id_, std::move(settled));
  } else {
    has_unconfirmed_ = true;
  }
  writer.send(frame);
}

}  // namespace segue::client
