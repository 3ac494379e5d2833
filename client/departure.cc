#include "client/departure.h"

#include <utility>

namespace segue::client {

void Departure::begin(const v1::Reconnect& request, TimePoint now) {
  deadline_ = now + std::chrono::milliseconds(request.timeout_ms());
  reason_ = request.reason();
  parts_.consumers.pause(request.consumers());
}

void Departure::poll(TimePoint now) {
  if (!deadline_) return;
  if (now < *deadline_) return defer_work(!parts_.consumers.has_jobs());
  parts_.consumers.resume();
  reset();
}

bool Departure::is_complete() const {
  return defers_work_ && !parts_.consumers.has_jobs() && !parts_.consumers.is_settling() &&
         !parts_.calls.awaits_reply() && !parts_.requests.awaits_reply() &&
         parts_.publishes.has_stopped();
}

void Departure::reset() {
  deadline_.reset();
  defer_work(false);
}

void Departure::defer_work(bool defers) {
  if (std::exchange(defers_work_, defers) == defers) return;
  parts_.requests.defer(defers);
  parts_.publishes.stop_at(defers ? parts_.window.next_seq() : UINT64_MAX);
}

}  // namespace segue::client
