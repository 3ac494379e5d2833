#include "router/protocols/mqtt/session_record.h"

#include <fmt/core.h>

#include <algorithm>

#include "common/names/mqtt_names.h"
#include "router/base/errors.h"

namespace segue::router::mqtt {

namespace {

constexpr Duration kLazySaveDelay = std::chrono::seconds(1);
// A record outlasts its session's expiry by this long, because that starts only at the disconnect.
constexpr std::int64_t kRecordMarginMs = 7LL * 24 * 3'600'000;
// A key that never has a value. Removing it registers the writer's epoch and changes nothing else.
constexpr char kFenceKey[] = "fence";

std::string record_key(const Client& client) {
  return "client." + client.id;
}

}  // namespace

void SessionRecord::open(std::uint64_t queue_id, bool is_resumed,
                         std::function<void(const v1::MqttSessionRecord&)> done) {
  const Session* const session = context_.link.session();
  if (session == nullptr) return;
  queue_id_ = queue_id;
  // A millisecond has 2^20 epochs. Those of two routers must differ, or neither fences the other.
  epoch_ =
      session->ledger()->options().producer_epoch + context_.services.incarnation % 1024 * 1024;
  const bool has_store = context_.find_queue(kMqttRecordQueue) != nullptr;
  if (!has_store) ownership_ = Ownership::kInDoubt;
  if (!is_resumed || !has_store) return done({});
  // All connections of a session write under one producer id. Once the shard has seen this
  // connection's epoch, a late write of the previous connection cannot change what is read here.
  on_read_ = std::move(done);
  start_write(kFenceKey, {});
}

void SessionRecord::read() {
  v1::Request request;
  request.mutable_browse()->set_queue(kMqttRecordQueue);
  request.mutable_browse()->set_key(record_key(context_.client));
  context_.request(std::move(request), [this, done = std::exchange(on_read_, {})](
                                           const v1::Reply& reply, const SharedBytes& body) {
    if (reply.has_error() && !is_not_found(reply.error()))
      return context_.fail(outcome_of(reply.error()));
    v1::MqttSessionRecord record;
    stored_ = body.view();
    if (!record.ParseFromString(stored_) || record.queue_id() != queue_id_) record.Clear();
    done(record);
  });
}

void SessionRecord::require_save() {
  if (!enabled()) return;
  ++required_;
  update_hold();
  save_now();
}

void SessionRecord::update_hold() {
  context_.batches.set_paused(holds_output());
  context_.output.set_held(holds_output());
}

void SessionRecord::save_later() {
  if (enabled()) due_at_ = std::min(due_at_, context_.services.time.now + kLazySaveDelay);
}

void SessionRecord::write() {
  if (context_.services.time.now < next_timer()) return;
  due_at_ = TimePoint::max();
  v1::MqttSessionRecord record;
  describe_(record);
  if (record.ByteSizeLong() > 0) record.set_queue_id(queue_id_);
  std::string value = record.SerializeAsString();
  context_.spend(4 * value.size());
  if (value == stored_ && !holds_output()) return;
  stored_ = value;
  start_write(record_key(context_.client), std::move(value));
}

void SessionRecord::start_write(std::string key, std::string value) {
  const Client& client = context_.client;
  const std::int64_t ttl_ms = std::int64_t{client.session_expiry_seconds} * 1000 + kRecordMarginMs;
  v1::MessageHeader header;
  header.mutable_properties()->set_expiration(std::to_string(std::min(ttl_ms, kMaxExpirationMs)));
  const std::string producer =
      fmt::format("{}{}{}{}", kMqttRecordProducerPrefix, client.vhost, '\0', client.id);
  // The epoch follows the clock, so the sequence numbers are above those of earlier connections.
  Courier::Job job{client, producer, epoch_, epoch_ + ++writes_};
  job.headers = {internal_header(header, kMqttRecordQueue, std::move(key), !value.empty())};
  job.body = std::move(value);
  writing_ = required_;
  courier_ = std::make_unique<Courier>(context_.services, std::move(job),
                                       [this] { context_.owner.wake(); });
}

void SessionRecord::check_ownership() {
  if (ownership_ != Ownership::kInDoubt) return;
  ownership_ = Ownership::kChecking;
  // The reply follows the notice that the session's consumer was displaced.
  v1::Request request;
  request.mutable_queue_status()->set_name(session_queue_name(context_.client.id));
  context_.requests.send_once(std::move(request),
                              [this](const v1::Reply& reply, const SharedBytes&) {
                                if (reply.has_error()) context_.fail(outcome_of(reply.error()));
                                if (!context_.failure) ownership_ = Ownership::kCertain;
                              });
}

void SessionRecord::poll() {
  if (courier_ == nullptr || !courier_->poll()) return;
  check_ownership();
  const bool is_owner = ownership_ == Ownership::kCertain;
  if (!is_owner && !context_.failure) return;
  const Outcome written = *std::exchange(courier_, nullptr)->poll();
  const Outcome outcome = is_owner ? written : context_.failure_outcome();
  if (is_error(outcome.reason)) {
    queue_id_ = 0;
    due_at_ = TimePoint::max();
    return context_.fail({outcome.reason, "cannot store the session's state: " + outcome.text});
  }
  saved_ = writing_;
  update_hold();
  if (on_read_) read();
}

}  // namespace segue::router::mqtt
