#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "client/jobs/job_publishes.h"
#include "segue/publisher.h"

namespace segue::client {

/// Remembers rejections until wait_for_confirms() has reported them to the threads that published
/// the messages. Keeps at most one for each live thread, and one for all threads that have ended.
/// The rejection of a message that belongs to a job of serve() goes to that job instead.
///
/// Not thread-safe. on_publish(), begin_wait() and end_wait() refer to the calling thread.
class RejectionTracker {
 public:
  /// Records that the calling thread has published `seq`. Requires that sequence numbers are
  /// consecutive, and that each is confirmed or rejected once.
  void on_publish(std::uint64_t seq);
  /// Like on_publish(), for a message that belongs to `job`.
  void on_job_publish(std::uint64_t seq, const std::shared_ptr<JobPublishes>& job, Receipt receipt);
  /// Treats the return of a mandatory message as a refusal, if the message belongs to a job.
  void on_returned(std::uint64_t seq, const Error& error);
  /// Stores a refusal that its job has ignored, for the threads that run no job.
  void on_ignored(const Error& error);
  /// Returns the jobs that have finished since the previous call.
  std::vector<std::shared_ptr<JobPublishes>> take_finished() {
    return std::exchange(finished_, {});
  }
  void on_confirmed(const SeqRange& seqs) { settle(seqs, nullptr, true); }
  /// Stores the rejection for the threads that published the messages. `is_seen` means that
  /// callbacks report it to the application, so that other threads need not.
  void on_rejected(const Rejection& rejection, bool is_seen) {
    settle(rejection.seqs, &rejection.error, is_seen);
  }

  void begin_wait();
  /// Ends a wait, and returns the rejection that it must report. That is the caller's own, or else
  /// one that nobody has seen or is about to see. Reports nothing unless the wait `is_complete`.
  /// `job` is the caller's job, or null.
  std::optional<Error> end_wait(bool is_complete, JobPublishes* job = nullptr);
  /// Returns a rejection that has not been reported to any thread or callback.
  std::optional<Error> unseen() const;

 private:
  /// Identifies a thread, and expires when it ends. Unlike a thread id, it is never reused.
  using Thread = std::weak_ptr<const void>;
  /// A range of sequence numbers that one thread or job has published. A rejection is traced to its
  /// publisher through these ranges.
  struct Run {
    Thread thread;
    std::uint64_t last_seq;
    std::uint64_t unsettled;
    std::shared_ptr<JobPublishes> job{};  // if this is set, `thread` is not
    Receipt receipt{};                    // set only for a single message of a job
  };
  struct Unreported {
    Error error;
    bool is_seen = false;  // by a callback, or by another thread than the publisher
  };

  /// Removes `seqs` from the runs, and stores `error` for their threads. It is null for a confirm.
  void settle(const SeqRange& seqs, const Error* error, bool is_seen);
  void remember(const Thread& thread, const Error& error, bool is_seen);
  /// Marks the unseen rejections of threads that are not waiting as seen, and returns one of them.
  std::optional<Error> take_unseen();

  std::map<std::uint64_t, Run> runs_;  // those with unsettled messages, by first sequence number
  std::map<Thread, Unreported, std::owner_less<>> unreported_;
  std::optional<Error> orphaned_;  // unseen, and its thread has ended
  std::optional<Error> ignored_;   // see on_ignored()
  std::vector<std::shared_ptr<JobPublishes>> finished_;
  // The threads that are waiting, each with another thread's rejection that it must report.
  std::map<Thread, std::optional<Error>, std::owner_less<>> waiting_;
};

}  // namespace segue::client
