#pragma once

#include <cstdint>
#include <map>
#include <unordered_set>

#include "common/base/range_set.h"

namespace segue::client {

/// The jobs whose handlers are running in one call of serve(). They include revoked jobs and those
/// of earlier sessions. Not thread-safe.
class RunningJobs {
 public:
  using Id = std::uint64_t;  // see Claims

  explicit RunningJobs(std::uint32_t threads) : threads_(threads) {}

  /// Returns true if no job with the key hash `key` may start now. 0 stands for no key.
  bool blocks(std::uint64_t key) const { return key != 0 && keys_.contains(key); }
  bool contains(Id id) const { return jobs_.contains(id); }
  /// Returns the number of jobs that no longer count towards the broker's prefetch limit.
  std::uint32_t uncounted() const { return uncounted_; }
  /// Returns the number of the other jobs.
  std::uint64_t counted() const { return jobs_.size() - uncounted_; }
  /// Returns true if uncounted jobs occupy all threads. No prefetch limit is then low enough.
  bool is_saturated() const { return uncounted_ >= threads_; }

  void start(Id id, std::uint64_t key);
  /// Records that the application has settled the job itself, if it is running. That frees its key,
  /// unless the job was revoked.
  void on_settled(Id id, bool was_revoked);
  /// Records that the broker has stopped counting these deliveries.
  void on_uncounted(NumberRange ids);
  /// Ends a running job. Returns true if the application has settled it.
  bool end(Id id);

 private:
  struct Job {
    std::uint64_t key = 0;
    bool is_counted = true;
    bool is_settled = false;
  };

  void free_key(Job& job);
  void stop_counting(Job& job);

  std::uint32_t threads_;
  std::uint32_t uncounted_ = 0;
  std::map<Id, Job> jobs_;
  std::unordered_set<std::uint64_t> keys_;
};

}  // namespace segue::client
