#include "client/rejection_tracker.h"

#include <pthread.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "common/base/check.h"

namespace segue::client {

namespace {

using ThreadToken = std::shared_ptr<const void>;

/// Returns an object that lives as long as the calling thread. It is not thread_local, because the
/// destructor of a static object may publish after the thread_local objects have been destroyed.
const ThreadToken& thread_token() {
  static const pthread_key_t key = [] {
    pthread_key_t created{};
    const auto destroy = [](void* token) { delete static_cast<ThreadToken*>(token); };
    SEGUE_CHECK(::pthread_key_create(&created, destroy) == 0);
    return created;
  }();
  auto* token = static_cast<ThreadToken*>(::pthread_getspecific(key));
  if (token == nullptr) {
    token = new ThreadToken(std::make_shared<char>());
    SEGUE_CHECK(::pthread_setspecific(key, token) == 0);
  }
  return *token;
}

}  // namespace

void RejectionTracker::on_publish(std::uint64_t seq) {
  const ThreadToken& caller = thread_token();
  if (!runs_.empty()) {
    Run& newest = runs_.rbegin()->second;
    const bool is_own = !newest.thread.owner_before(caller) && !caller.owner_before(newest.thread);
    if (is_own && newest.last_seq + 1 == seq) {
      newest.last_seq = seq;
      ++newest.unsettled;
      return;
    }
  }
  runs_.emplace_hint(runs_.end(), seq, Run{caller, seq, 1});
}

void RejectionTracker::on_job_publish(std::uint64_t seq, const std::shared_ptr<JobPublishes>& job,
                                      Receipt receipt) {
  job->on_publish();
  if (!runs_.empty() && receipt == nullptr) {
    Run& newest = runs_.rbegin()->second;
    if (newest.job == job && newest.receipt == nullptr && newest.last_seq + 1 == seq) {
      newest.last_seq = seq;
      ++newest.unsettled;
      return;
    }
  }
  runs_.emplace_hint(runs_.end(), seq, Run{{}, seq, 1, job, std::move(receipt)});
}

void RejectionTracker::on_returned(std::uint64_t seq, const Error& error) {
  const auto next = runs_.upper_bound(seq);
  if (next == runs_.begin()) return;
  const Run& run = std::prev(next)->second;
  if (run.job != nullptr && seq <= run.last_seq) run.job->on_refused(error, run.receipt);
}

void RejectionTracker::on_ignored(const Error& error) {
  if (!ignored_) ignored_ = error;
}

void RejectionTracker::settle(const SeqRange& seqs, const Error* error, bool is_seen) {
  auto next = runs_.upper_bound(seqs.first);
  SEGUE_CHECK(next != runs_.begin());
  for (--next; next != runs_.end() && next->first <= seqs.last;) {
    auto& [first_seq, run] = *next;
    const std::uint64_t count =
        std::min(seqs.last, run.last_seq) - std::max(seqs.first, first_seq) + 1;
    if (run.job != nullptr) {
      if (error != nullptr) run.job->on_refused(*error, run.receipt);
      run.job->on_settled(count);
      if (run.job->is_finished()) finished_.push_back(run.job);
    } else if (error != nullptr) {
      remember(run.thread, *error, is_seen);
    }
    run.unsettled -= count;
    next = run.unsettled == 0 ? runs_.erase(next) : std::next(next);
  }
}

void RejectionTracker::remember(const Thread& thread, const Error& error, bool is_seen) {
  const auto [entry, is_new] = unreported_.try_emplace(thread, Unreported{error, is_seen});
  if (entry->second.is_seen && !is_seen) entry->second = {error, false};
  if (!is_new) return;
  std::erase_if(unreported_, [this](const auto& other) {
    if (!other.first.expired()) return false;
    if (!other.second.is_seen && !orphaned_) orphaned_ = other.second.error;
    return true;
  });
}

void RejectionTracker::begin_wait() {
  waiting_.try_emplace(thread_token());
}

std::optional<Error> RejectionTracker::end_wait(bool is_complete, JobPublishes* job) {
  const Thread caller = thread_token();
  std::optional<Error> shared = std::move(waiting_.extract(caller).mapped());
  if (!is_complete) return std::nullopt;
  if (job != nullptr) {
    if (std::optional<Error> refusal = job->take_for_wait()) return refusal;
  }
  if (auto own = unreported_.extract(caller)) return std::move(own.mapped().error);
  const std::optional<Error> other = take_unseen();
  if (!other) return shared || job != nullptr ? shared : std::exchange(ignored_, std::nullopt);
  // Any of the waiting threads may be the one that is responsible for the message.
  for (auto& [thread, error] : waiting_) error = other;
  return other;
}

std::optional<Error> RejectionTracker::take_unseen() {
  std::optional<Error> taken = std::exchange(orphaned_, std::nullopt);
  for (auto& [thread, entry] : unreported_) {
    if (entry.is_seen || waiting_.contains(thread)) continue;
    entry.is_seen = true;
    if (!taken) taken = entry.error;
  }
  return taken;
}

std::optional<Error> RejectionTracker::unseen() const {
  for (const auto& [thread, entry] : unreported_) {
    if (!entry.is_seen) return entry.error;
  }
  return orphaned_ ? orphaned_ : ignored_;
}

}  // namespace segue::client
