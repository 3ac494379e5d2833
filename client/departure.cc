#include "client/departure.h"

#include <utility>

namespace segue::client {

namespace {

constexpr Duration kMaxDeferral = std::chrono::seconds(1);

}  // namespace

void Departure::begin(const v1::Reconnect& request, TimePoint now) {
  deadline_ = now + std::chrono::milliseconds(request.timeout_ms());
  reason_ = request.reason();
  is_only_router_ = request.is_only_router();
  parts_.consumers.pause(request.consumers());
}

void Departure::poll(TimePoint now) {
  if (!deadline_) return;
  if (now >= *deadline_) {
    parts_.consumers.resume();
    return reset();
  }
  if (!defers_work_) defers_until_ = now + kMaxDeferral;
  defer_work(!awaits_jobs() && now < defers_until_);
}

bool Departure::is_complete() const {
  return defers_work_ && !awaits_jobs() && !parts_.consumers.is_settling() &&
         !parts_.calls.awaits_reply() && !parts_.requests.awaits_reply() &&
         parts_.publishes.has_stopped();
}

void Departure::reset() {
  deadline_.reset();
  defer_work(false);
}

bool Departure::awaits_jobs() const {
  // A claim keeps a job, but not the queue in which the job may expect a message.
  return parts_.consumers.has_jobs(is_only_router_ || parts_.calls.awaits_reply() ||
                                   parts_.consumers.reads_temporary_queue());
}

void Departure::defer_work(bool defers) {
  using enum RequestTable::Deferral;
  parts_.requests.defer(defers ? kAll : deadline_ ? kGets : kNone);
  if (std::exchange(defers_work_, defers) == defers) return;
  parts_.publishes.stop_at(defers ? parts_.window.next_seq() : UINT64_MAX);
}

}  // namespace segue::client
