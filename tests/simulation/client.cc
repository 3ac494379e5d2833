#include "tests/simulation/client.h"

#include <algorithm>
#include <utility>

namespace segue::simulation {

constexpr std::uint32_t kClientHeartbeatMs = 800;

Client::Client(World& world, Network& network, Ledger& ledger, std::string name, std::string router)
    : Host(world, std::move(name)), ledger_(ledger), network_(network), router_(std::move(router)) {
  wake();
}

void Client::connect() {
  const char* const any = world_.one_in(2) ? "r1" : "r2";
  transport_ = network_.connect(*this, endpoint_of(router_.empty() ? any : router_));
  SEGUE_CHECK(transport_->open().is_ok());
  link_.emplace(world_.random().next_u64() | 1, kClientHeartbeatMs * 1ms, now());
  v1::ClientFrame frame;
  v1::Hello& hello = *frame.mutable_hello();
  hello.set_protocol_version(1);
  hello.set_client_name(id());
  hello.set_producer_id(id());
  hello.set_vhost(virtual_host_);
  hello.set_catalog_index(catalog_index_);
  hello.set_heartbeat_ms(kClientHeartbeatMs);
  hello.set_accepts_reconnect(accepts_reconnect_);
  send(std::move(frame));
}

void Client::leave(bool will_claim) {
  v1::ClientFrame frame;
  frame.mutable_close()->set_will_claim(will_claim);
  send(std::move(frame));
  has_left_ = true;
}

void Client::send(v1::ClientFrame frame, std::string bodies) {
  frame.mutable_link()->set_epoch(link_->epoch());
  frame.mutable_link()->set_sequence(link_->next_sequence(now()));
  transport_->send(frame.SerializeAsString(), {SharedBytes::from(std::move(bodies))});
}

void Client::call(v1::Request request, OnReply on_reply) {
  request.set_request_id(++last_request_);
  calls_[last_request_] = std::move(on_reply);
  v1::ClientFrame frame;
  *frame.mutable_request() = std::move(request);
  send(std::move(frame));
}

Duration Client::iterate() {
  if (world_.now() < away_until_) return away_until_ - world_.now();
  if (!link_) connect();
  if (const std::string reason = receive(); !reason.empty()) {
    if (!open_) on_attempt_failed();
    if (std::exchange(open_, false)) {
      ledger_.on_disruption(id() + " lost its session: " + reason);
      away_until_ = world_.now() + on_session_ended();
    }
    transport_.reset();
    link_.reset();
    calls_.clear();
    return 5ms + world_.up_to(200ms);
  }
  if (open_ && now() >= next_action_) next_action_ = now() + act();
  if (link_->heartbeat_due(now())) {
    v1::ClientFrame frame;
    frame.mutable_heartbeat();
    send(std::move(frame));
  }
  return std::min(link_->next_timer(), open_ ? next_action_ : TimePoint::max()) - now();
}

std::string Client::receive() {
  for (WireMessage message; transport_->receive(message);) {
    v1::RouterFrame frame;
    SEGUE_CHECK(
        frame.ParseFromArray(message.header.data(), static_cast<int>(message.header.size())));
    if (frame.has_close()) return "closed: " + frame.close().text();
    const auto verdict = link_->on_frame(frame.link().epoch(), frame.link().sequence(), now());
    if (verdict != Link::Verdict::kAccept) return "a frame was lost";
    if (frame.has_hello_ok()) {
      world_.trace(id(), "connected to " + frame.hello_ok().router_id());
      open_ = true;
      on_open();
    } else if (frame.has_reply()) {
      catalog_index_ = std::max(catalog_index_, frame.reply().catalog_index());
      const auto pending = calls_.extract(frame.reply().request_id());
      SEGUE_CHECK(!pending.empty());
      pending.mapped()(frame.reply());
    }
    on_frame(frame, message.bodies.view());
    if (std::exchange(has_left_, false)) return "it has left";
  }
  return link_->expired(now()) ? "the router is silent" : transport_->broken();
}

}  // namespace segue::simulation
