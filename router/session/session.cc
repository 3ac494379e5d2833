#include "router/session/session.h"

#include <algorithm>
#include <chrono>

namespace segue::router {

Session::Session(Identity identity, PublishLedger::Options ledger,
                 std::unique_ptr<SessionOutput> output, const LoopTime& time, EndedList& ended,
                 MemoryAccount& shared_bodies)
    : identity_(std::move(identity)),
      ledger_(std::make_shared<PublishLedger>(std::move(ledger))),
      output_(std::move(output)),
      time_(time),
      ended_list_(ended),
      shared_bodies_(shared_bodies) {}

v1::SessionDescription Session::describe() const {
  v1::SessionDescription description;
  description.set_id(id().value);
  description.set_client_name(identity_.client_name);
  description.set_user(user());
  description.set_vhost(identity_.vhost);
  description.set_address(identity_.address);
  description.set_port(identity_.ends.peer_port);
  description.set_local_address(identity_.ends.local_address);
  description.set_local_port(identity_.ends.local_port);
  description.set_websocket(identity_.ends.websocket);
  description.set_protocol(identity_.protocol);
  description.set_protocol_version(identity_.protocol_version);
  description.set_opened_ms(opened_ms_);
  return description;
}

double Session::message_rate() const {
  // The first few messages of a new session would otherwise give a huge rate.
  const double seconds =
      std::max(1.0, std::chrono::duration<double>(time_.now - older_sample_.at).count());
  return static_cast<double>(ledger_->published() + delivered_ - older_sample_.messages) / seconds;
}

void Session::sample_messages() {
  older_sample_ = std::exchange(newer_sample_, {time_.now, ledger_->published() + delivered_});
}

void Session::check_sent(bool sent) {
  if (!sent) drop(Status(Code::kConnectionForced, "the client disconnected or stopped reading"));
}

SharedBytes Session::charge(const SharedBytes& bodies) {
  if (own_bodies_ == nullptr) own_bodies_ = std::make_unique<MemoryAccount>();
  return own_bodies_->charge(shared_bodies_.charge(bodies));
}

void Session::send(v1::RouterFrame& frame, const std::vector<SharedBytes>* body) {
  wake();
  if (frame.has_reply() && frame.reply().get_ok().found()) ++delivered_;
  if (ended_) return;
  if (body == nullptr || !is_one_large_body(*body)) return check_sent(output_->send(frame, body));
  if (reply_bodies_ == nullptr) reply_bodies_ = std::make_unique<MemoryAccount>();
  const std::vector<SharedBytes> charged{reply_bodies_->charge(charge(body->front()))};
  check_sent(output_->send(frame, &charged));
}

void Session::deliver(v1::RawDeliverFrame& frame, const SharedBytes& bodies, std::uint32_t count) {
  wake();
  delivered_ += count;
  if (ended_) return;
  if (!bodies.is_worth_sharing()) return check_sent(output_->deliver(frame, bodies));
  check_sent(output_->deliver(frame, charge(bodies)));
}

void Session::end(Status reason, bool notify) {
  if (ended_) {
    if (!notify) notify_client_ = false;
    return;
  }
  wake();
  ended_ = true;
  notify_client_ = notify;
  end_reason_ = std::move(reason);
  ended_list_.push_back(identity_.id);
}

void Session::send_before_close(v1::RouterFrame& frame) {
  if (notify_client_) check_sent(output_->send(frame, nullptr));
}

void Session::send_close() {
  v1::RouterFrame frame;
  frame.mutable_close()->set_code(static_cast<std::uint32_t>(end_reason_.code()));
  frame.mutable_close()->set_text(end_reason_.message());
  if (end_reason_.cause() != nullptr)
    *frame.mutable_close()->mutable_cause() = *end_reason_.cause();
  send_before_close(frame);
}

}  // namespace segue::router
