#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "segue/error.h"

namespace segue::client {

class PublishWindow;

/// Becomes true when the application has the outcome of one publish. Null if the publish has
/// neither a future nor a callback.
using Receipt = std::shared_ptr<std::atomic<bool>>;

/// The publishes of one job of serve(), which decide whether that job is acknowledged. Guarded by
/// the lock of their PublishWindow.
class JobPublishes {
 public:
  /// Receives the first refusal that the handler has not received, or nullopt.
  using Done = std::function<void(const std::optional<Error>&)>;

  void on_publish() { ++unsettled_; }
  void on_settled(std::uint64_t count) { unsettled_ -= count; }
  void on_refused(const Error& error, const Receipt& receipt);
  /// Returns the first refusal since the previous call. All refusals so far then count as received.
  std::optional<Error> take_for_wait();
  /// Records that the handler has returned. It receives no refusal from now on.
  void on_return(Done done) { done_ = std::move(done); }

  /// Returns true once the handler has returned, and all its messages are confirmed or rejected.
  bool is_finished() const { return done_ && unsettled_ == 0; }
  /// Calls the function given to on_return(). Requires is_finished(), and needs no lock.
  void finish() const;

 private:
  struct Refusal {
    Error error;
    Receipt receipt;
    bool is_received() const { return receipt && *receipt; }
  };

  std::uint64_t unsettled_ = 0;
  std::optional<Error> for_wait_;
  std::vector<Refusal> refusals_;
  Done done_;
};

/// While it exists, the calling thread's publishes through one window belong to a job.
class JobScope {
 public:
  explicit JobScope(const PublishWindow& window) : window_(window) { current_ = this; }
  ~JobScope() { current_ = nullptr; }
  JobScope(const JobScope&) = delete;
  JobScope& operator=(const JobScope&) = delete;

  /// Returns the calling thread's scope for `window`, or null.
  static JobScope* current(const PublishWindow& window) {
    return current_ != nullptr && &current_->window_ == &window ? current_ : nullptr;
  }

  bool has_publishes() const { return publishes_ != nullptr; }
  /// Returns the job's publishes. They are created on first use, because many jobs have none.
  const std::shared_ptr<JobPublishes>& publishes();

 private:
  static inline constinit thread_local JobScope* current_ = nullptr;

  const PublishWindow& window_;
  std::shared_ptr<JobPublishes> publishes_;
};

}  // namespace segue::client
