#include "client/jobs/running_jobs.h"

#include <utility>

#include "common/base/check.h"

namespace segue::client {

void RunningJobs::start(Id id, std::uint64_t key) {
  SEGUE_CHECK(key == 0 || keys_.insert(key).second);
  jobs_.emplace_hint(jobs_.end(), id, Job{.key = key});
}

void RunningJobs::on_settled(Id id, bool was_revoked) {
  const auto at = jobs_.find(id);
  if (at == jobs_.end() || std::exchange(at->second.is_settled, true)) return;
  if (was_revoked) {
    stop_counting(at->second);
  } else {
    free_key(at->second);
  }
}

void RunningJobs::on_uncounted(NumberRange ids) {
  const auto last = jobs_.upper_bound(ids.last);
  for (auto at = jobs_.lower_bound(ids.first); at != last; ++at) stop_counting(at->second);
}

bool RunningJobs::end(Id id) {
  const auto entry = jobs_.extract(id);
  SEGUE_CHECK(!entry.empty());
  Job& job = entry.mapped();
  free_key(job);
  if (!job.is_counted) --uncounted_;
  return job.is_settled;
}

void RunningJobs::free_key(Job& job) {
  if (job.key != 0) keys_.erase(std::exchange(job.key, 0));
}

void RunningJobs::stop_counting(Job& job) {
  if (std::exchange(job.is_counted, false)) ++uncounted_;
}

}  // namespace segue::client
