#include "router/protocols/mqtt/wills.h"

#include <algorithm>

#include "common/base/tenant_share.h"

namespace segue::router::mqtt {

namespace {

// Each has a session of its own.
constexpr std::size_t kMaxRunningWills = 1024;

}  // namespace

Will::Will(const Publish& message, const std::string& exchange)
    : topic(message.topic),
      payload(message.payload),
      delay_seconds(message.properties.number_or(PropertyId::kWillDelay, 0)),
      qos(message.qos),
      retain(message.retain) {
  v1::MessageHeader parsed;
  parsed.set_exchange(exchange);
  fill_header(message, 0, parsed);
  header = parsed.SerializeAsString();
}

std::uint64_t Will::memory_bytes() const {
  constexpr std::uint64_t kBookkeepingBytes = 768;
  return kBookkeepingBytes + topic.size() + header.size() + payload.size();
}

void Wills::add(const Client& client, Will will) {
  const Key key(client.vhost, client.id);
  const std::uint64_t limit = services_.shares.will_bytes();
  if (bytes_ + will.memory_bytes() > limit)
    return report_failure(client, "too many wills are waiting; raise the router's memory_limit");
  bytes_ += will.memory_bytes();
  const std::uint64_t own = bytes_by_vhost_[client.vhost] += will.memory_bytes();
  // Delayed wills leave memory to the other wills and virtual hosts, or else are published early.
  const bool may_wait = has_tenant_share(static_cast<std::ptrdiff_t>(own), bytes_, limit);
  will.delay_seconds = may_wait ? std::min(will.delay_seconds, client.session_expiry_seconds) : 0;
  const TimePoint due_at = services_.time.now + std::chrono::seconds(will.delay_seconds);
  if (will.delay_seconds == 0) return make_due({client, std::move(will), due_at});
  if (delayed_.contains(key)) make_due(take_delayed(key));
  delayed_.emplace(key, Pending{client, std::move(will), due_at});
  timers_.emplace(due_at, key);
}

Wills::Pending Wills::take_delayed(const Key& key) {
  auto entry = delayed_.extract(key);
  timers_.erase({entry.mapped().due_at, entry.key()});
  return std::move(entry.mapped());
}

void Wills::release(const std::string& vhost, std::uint64_t bytes) {
  bytes_ -= bytes;
  if ((bytes_by_vhost_.at(vhost) -= bytes) == 0) bytes_by_vhost_.erase(vhost);
}

void Wills::make_due(Pending pending) {
  unfinished_.emplace(pending.client.vhost, pending.client.id);
  due_.push_back(std::move(pending));
}

void Wills::finish(const Client& client, std::uint64_t bytes) {
  release(client.vhost, bytes);
  unfinished_.erase(unfinished_.find({client.vhost, client.id}));
  on_finished_(client);
}

void Wills::on_claim(const v1::ClientIdClaim& claim) {
  const auto found = delayed_.find({claim.vhost(), claim.client_id()});
  if (found == delayed_.end() || !displaces(claim, found->second.client)) return;
  Pending pending = take_delayed(found->first);
  pending.will.delay_seconds = 0;
  if (claim.clean_start()) return make_due(std::move(pending));
  release(pending.client.vhost, pending.will.memory_bytes());
}

void Wills::on_vhost_closed() {
  const auto is_closed = [this](const std::string& name) {
    const v1::VhostDefinition* const vhost = services_.catalog.state().find_vhost(name);
    return vhost == nullptr || vhost->closing();
  };
  if (std::ranges::none_of(bytes_by_vhost_, is_closed, [](const auto& one) { return one.first; }))
    return;
  for (auto entry = delayed_.begin(); entry != delayed_.end();) {
    const Key& key = (entry++)->first;
    if (!is_closed(key.first)) continue;
    const Pending dropped = take_delayed(key);
    release(dropped.client.vhost, dropped.will.memory_bytes());
  }
  // The running wills end with their sessions.
  for (Pending& pending : std::exchange(due_, {})) {
    if (is_closed(pending.client.vhost)) {
      finish(pending.client, pending.will.memory_bytes());
    } else {
      due_.push_back(std::move(pending));
    }
  }
}

void Wills::on_tick() {
  // No other router knows these wills, so a router that stops cannot wait for their delays.
  const bool stopping = !services_.core.check_accepting();
  while (!timers_.empty() && (stopping || timers_.begin()->first <= services_.time.now))
    make_due(take_delayed(timers_.begin()->second));
}

bool Wills::end_iteration() {
  bool used_core = !woken_.empty();
  for (const std::uint64_t number : std::exchange(woken_, {})) {
    const auto found = running_.find(number);
    if (found == running_.end()) continue;
    const auto& [courier, bytes, was_delayed] = found->second;
    const std::optional<Outcome>& outcome = courier->poll();
    if (!outcome) continue;
    // The client has reconnected during the delay, at a router that could not announce it.
    const bool is_cancelled = was_delayed && outcome->reason == Reason::kSessionTakenOver;
    if (is_error(outcome->reason) && !is_cancelled)
      report_failure(courier->job().client, outcome->text);
    finish(courier->job().client, bytes);
    running_.erase(found);
  }
  for (; !due_.empty() && running_.size() < kMaxRunningWills; due_.pop_front()) {
    start(std::move(due_.front()));
    used_core = true;
  }
  return used_core;
}

void Wills::start(Pending pending) {
  const std::uint64_t number = ++last_number_;
  const std::int64_t now_ms = services_.time.wall_ms;
  const Will& will = pending.will;
  const Principal& user = pending.client.principal;
  if (user.name.empty() && services_.catalog.state().users().count() > 0) {
    report_failure(pending.client, "the client did not log in, but the cluster now has users");
    return finish(pending.client, will.memory_bytes());
  }
  Courier::Job job{pending.client, producer_id(*pending.client.fence, FencedProducer::kWill)};
  v1::MessageHeader& header = job.header;
  SEGUE_CHECK(header.ParseFromString(will.header));
  v1::MqttProperties& properties = *header.mutable_properties()->mutable_mqtt();
  properties.set_client_id(pending.client.id);  // its kept session may have the No Local option
  if (!header.properties().expiration().empty()) {
    properties.set_expires_ms(now_ms + properties.expires_ms());
    header.mutable_properties()->set_timestamp_ms(now_ms / 1000 * 1000);
  }
  job.topic = will.topic;
  job.body = will.payload;
  auto courier = std::make_unique<Courier>(services_, std::move(job),
                                           [this, number] { woken_.push_back(number); });
  running_[number] = {std::move(courier), will.memory_bytes(), will.delay_seconds > 0};
}

void Wills::report_failure(const Client& client, const std::string& reason) {
  ++services_.discards.failed_wills;
  // Many wills tend to fail for the same reason.
  if (services_.time.now < next_warning_at_) return;
  next_warning_at_ = services_.time.now + std::chrono::seconds(1);
  services_.log.warn("mqtt_will_dropped",
                     {{"vhost", client.vhost}, {"client", client.id}, {"reason", reason}});
}

}  // namespace segue::router::mqtt
