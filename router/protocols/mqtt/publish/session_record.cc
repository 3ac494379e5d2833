#include "router/protocols/mqtt/publish/session_record.h"

#include <algorithm>
#include <set>

#include "common/names/mqtt_names.h"
#include "router/base/errors.h"

namespace segue::router::mqtt {

namespace {

constexpr Duration kLazySaveDelay = std::chrono::seconds(1);
// A record outlasts its session's expiry by this long, because that starts only at the disconnect.
constexpr std::int64_t kRecordMarginMs = 7LL * 24 * 3'600'000;
// A key that never has a value. Removing it stores the writer's fence and changes nothing else.
constexpr char kFenceKey[] = "fence";

}  // namespace

std::string record_key(const Client& client) {
  return "client." + client.id;
}

std::string serialize_record(v1::MqttSessionRecord& record, std::uint64_t queue_id) {
  if (record.ByteSizeLong() > 0) record.set_queue_id(queue_id);
  return record.SerializeAsString();
}

DetachedPublisher::Job record_write(const Client& client, std::uint64_t seq, std::string key,
                                    std::string value) {
  const std::int64_t ttl_ms = std::int64_t{client.session_expiry_seconds} * 1000 + kRecordMarginMs;
  v1::MessageHeader header;
  header.mutable_properties()->set_expiration(std::to_string(std::min(ttl_ms, kMaxExpirationMs)));
  DetachedPublisher::Job job{client, producer_id(*client.fence, FencedProducer::kSessionRecord),
                             seq};
  job.header = internal_header(header, kMqttRecordQueue, std::move(key), !value.empty());
  job.body = std::move(value);
  return job;
}

// ---- reading

void SessionRecord::open(std::uint64_t queue_id, bool is_resumed, OnRead done) {
  queue_id_ = queue_id;
  if (is_resumed) fencing_ = Fencing::kNeeded;
  if (!is_resumed || context_.find_queue(kMqttRecordQueue) == nullptr) return done({});
  // The record is written ahead of its effects, so it has everything that the client has seen.
  context_.request(read_request(), [this, done](const v1::Reply& reply, const SharedBytes& body) {
    if (reply.has_error() && !is_not_found(reply.error()))
      return context_.fail(outcome_of(reply.error()));
    stored_ = body.view();
    done(parse(stored_));
  });
}

v1::Request SessionRecord::read_request() const {
  v1::Request request;
  request.mutable_browse()->set_queue(kMqttRecordQueue);
  request.mutable_browse()->set_key(record_key(context_.client));
  request.mutable_browse()->set_skips_uncommitted(true);  // a stalled disk must not delay a CONNACK
  return request;
}

v1::MqttSessionRecord SessionRecord::parse(const std::string& value) const {
  v1::MqttSessionRecord record;
  if (!record.ParseFromString(value) || record.queue_id() != queue_id_) record.Clear();
  return record;
}

// ---- the fence

Step SessionRecord::await_fence() {
  if (fencing_ == Fencing::kDone || !enabled()) return Step::kDone;
  input_awaits_fence_ = true;
  if (fencing_ == Fencing::kNeeded) write_fence();
  return Step::kRetryLater;
}

void SessionRecord::write_fence() {
  fencing_ = Fencing::kWriting;
  start_write(kFenceKey, {});
}

void SessionRecord::on_read_again(const v1::Reply& reply, const SharedBytes& body) {
  if (reply.has_error()) return on_error(outcome_of(reply.error()));
  fencing_ = Fencing::kDone;
  input_awaits_fence_ = false;
  const v1::MqttSessionRecord first = parse(std::exchange(stored_, std::string(body.view())));
  std::set<std::uint32_t> known;
  for (const auto& exchange : first.inbound()) known.insert(exchange.packet_id());
  // The client has seen nothing of the other changes, so this connection can overwrite them. But
  // the earlier connection may have published the message of a new inbound exchange.
  const v1::MqttSessionRecord second = parse(stored_);
  v1::MqttSessionRecord late;
  for (const auto& exchange : second.inbound()) {
    if (!known.contains(exchange.packet_id())) *late.add_inbound() = exchange;
  }
  on_late_(late);
}

// ---- writing

void SessionRecord::require_save() {
  if (!enabled()) return;
  ++required_;
  update_pause();
  save_now();
}

void SessionRecord::update_pause() {
  context_.batches.set_paused(defers_output());
  context_.output.set_paused(defers_output());
}

void SessionRecord::save_later() {
  if (enabled()) due_at_ = std::min(due_at_, context_.services.time.now + kLazySaveDelay);
}

void SessionRecord::write() {
  if (context_.services.time.now < next_timer()) return;
  v1::MqttSessionRecord record;
  describe_(record);
  std::string value = serialize_record(record, queue_id_);
  context_.spend(4 * value.size());
  const bool is_needed = value != stored_ || defers_output();
  if (is_needed && fencing_ == Fencing::kNeeded) return write_fence();
  due_at_ = TimePoint::max();
  if (!is_needed) return;
  writing_ = required_;
  start_write(record_key(context_.client), std::move(value));
}

void SessionRecord::start_write(std::string key, std::string value) {
  writer_ = std::make_unique<DetachedPublisher>(
      context_.services, record_write(context_.client, ++writes_, std::move(key), std::move(value)),
      [this] { context_.owner.wake(); });
}

void SessionRecord::poll() {
  if (writer_ != nullptr && writer_->poll()) end_write();
  if (fencing_ == Fencing::kReading && context_.link.session() == nullptr)
    on_error({Reason::kAdministrativeAction, "the connection has ended"});
}

void SessionRecord::end_write() {
  const std::unique_ptr<DetachedPublisher> writer = std::move(writer_);
  const Outcome& outcome = *writer->poll();
  if (is_error(outcome.reason)) return on_error(outcome);
  if (fencing_ == Fencing::kWriting) {
    fencing_ = Fencing::kReading;
    return context_.requests.send(read_request(),
                                  std::bind_front(&SessionRecord::on_read_again, this));
  }
  stored_ = writer->job().body;
  saved_ = writing_;
  update_pause();
}

void SessionRecord::on_error(const Outcome& error) {
  if (fencing_ != Fencing::kDone) fencing_ = Fencing::kNeeded;
  // Nothing waits for a write that only save_later() has asked for, so messages can keep flowing.
  const bool is_awaited = defers_output() || input_awaits_fence_;
  if (error.reason == Reason::kServerUnavailable && !is_awaited && context_.delivering)
    return save_later();
  queue_id_ = 0;
  due_at_ = TimePoint::max();
  Outcome failure = error;
  failure.text = "cannot store the session's state: " + error.text;
  context_.fail(std::move(failure));
}

}  // namespace segue::router::mqtt
