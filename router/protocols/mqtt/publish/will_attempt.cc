#include "router/protocols/mqtt/publish/will_attempt.h"

#include <utility>

#include "router/protocols/mqtt/publish/session_record.h"

namespace segue::router::mqtt {

namespace {

// The removal continues the connection's writes of its record, so it needs a higher number.
constexpr std::uint64_t kWillRemovalSeq = std::uint64_t{1} << 48;

}  // namespace

WillAttempt::WillAttempt(Services& services, DetachedPublisher::Job job, Will::Storage storage,
                         std::function<void()> on_work)
    : services_(services), job_(std::move(job)), storage_(storage), on_work_(std::move(on_work)) {
  if (storage == Will::Storage::kAdopted) {
    read(Phase::kChecking);
  } else {
    publish();
  }
}

void WillAttempt::read(Phase phase) {
  phase_ = phase;
  v1::Browse keys;
  keys.set_key(record_key(job_.client));
  reader_.emplace(services_, job_.client.vhost, std::move(keys), on_work_);
}

void WillAttempt::publish() {
  phase_ = Phase::kPublishing;
  publisher_.emplace(services_, job_, on_work_);
}

v1::MqttSessionRecord* WillAttempt::find_own(RecordReader::Page& page) const {
  const bool has_will = !page.records.empty() && page.records[0].has_will() &&
                        page.records[0].will().epoch() == job_.client.fence->epoch();
  return has_will ? page.records.data() : nullptr;
}

void WillAttempt::on_checked(RecordReader::Page& page) {
  outcome_ = page.outcome;
  const v1::MqttSessionRecord* const record = find_own(page);
  const v1::QueueDefinition* const session =
      services_.catalog.state().find_queue(job_.client.vhost, session_queue_name(job_.client.id));
  // After a new session has begun, the will would contradict what its client has published.
  if (record == nullptr || (session != nullptr && session->id() > record->queue_id())) {
    return remove(page);
  }
  publish();
}

void WillAttempt::remove(RecordReader::Page& page) {
  v1::MqttSessionRecord* const record = find_own(page);
  phase_ = record == nullptr ? Phase::kDone : Phase::kRemoving;
  if (record == nullptr) return;
  record->clear_will();
  const std::uint64_t queue_id = record->queue_id();
  record->clear_queue_id();
  Client keeper = job_.client;
  keeper.principal = record_keeper();  // the user may be gone
  publisher_.emplace(services_,
                     record_write(keeper, kWillRemovalSeq, record_key(keeper),
                                  serialize_record(*record, queue_id)),
                     on_work_);
}

std::optional<Outcome> WillAttempt::poll() {
  // Each step may end at once, so go on with the next.
  if (phase_ == Phase::kChecking) {
    if (auto& page = reader_->poll()) on_checked(*page);
  }
  if (phase_ == Phase::kPublishing) {
    if (const auto& published = publisher_->poll()) {
      outcome_ = *published;
      phase_ = Phase::kDone;
      if (storage_ != Will::Storage::kMemory && !outcome_.is_retryable) read(Phase::kReading);
    }
  }
  if (phase_ == Phase::kReading) {
    if (auto& page = reader_->poll()) remove(*page);
  }
  // Ignore a failure to remove the will. At worst, a router that starts later publishes it again.
  if (phase_ == Phase::kRemoving && publisher_->poll()) phase_ = Phase::kDone;
  return phase_ == Phase::kDone ? std::optional(outcome_) : std::nullopt;
}

}  // namespace segue::router::mqtt
