#include "router/wire/body_admission.h"

namespace segue::router {

bool BodyAdmission::update(SessionCore& core, Session* session, RoutingBudget& turn) {
  const bool waits = session != nullptr && publish_ != nullptr &&
                     core.admit_body(*session, *publish_, turn) == Step::kRetryLater;
  if (std::exchange(is_waiting_, waits) && !waits && session != nullptr) {
    core.on_body_resumed(*session);
    if (publish_ != nullptr) publish_->has_sent_blocked = false;
  }
  return waits;
}

}  // namespace segue::router
