#include "client/jobs/job_publishes.h"

#include <algorithm>
#include <utility>

namespace segue::client {

void JobPublishes::on_refused(const Error& error, const Receipt& receipt) {
  if (!for_wait_) for_wait_ = error;
  while (!refusals_.empty() && refusals_.back().is_received()) refusals_.pop_back();
  // Only a wait can receive a refusal that has no receipt, and that wait covers the later ones too.
  if (!refusals_.empty() && refusals_.back().receipt == nullptr) return;
  refusals_.push_back({error, done_ ? nullptr : receipt});
}

std::optional<Error> JobPublishes::take_for_wait() {
  refusals_.clear();
  return std::exchange(for_wait_, std::nullopt);
}

void JobPublishes::finish() const {
  const auto missed = std::ranges::find_if_not(refusals_, &Refusal::is_received);
  done_(missed == refusals_.end() ? std::nullopt : std::optional(missed->error));
}

const std::shared_ptr<JobPublishes>& JobScope::publishes() {
  if (publishes_ == nullptr) publishes_ = std::make_shared<JobPublishes>();
  return publishes_;
}

}  // namespace segue::client
