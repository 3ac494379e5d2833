#include "client/worker_pool.h"

#include <condition_variable>
#include <exception>
#include <mutex>
#include <optional>
#include <system_error>
#include <thread>
#include <vector>

#include "client/connection_core.h"
#include "client/consumer_core.h"
#include "client/jobs/job_publishes.h"
#include "common/messages/failure_reason.h"

namespace segue::client {

Status WorkerPool::serve(ConnectionCore& connection, const std::string& queue,
                         const ServeOptions& options, const Consumer::Handler& handler) {
  if (options.concurrency == 0 || !handler) {
    return Error{ErrorCode::kInvalidArgument, queue,
                 "serve() needs a handler, and a concurrency of 1 or more"};
  }
  ConsumerOptions terms{.tag = options.tag};
  if (options.concurrency > PrefetchWindow::kMaxSize) terms.prefetch = options.concurrency;
  Result<Consumer> consumer = connection.subscribe(queue, terms, {.workers = options.concurrency});
  if (!consumer) return consumer.error();

  WorkerPool pool(*consumer->core_, connection.window(), handler);
  std::mutex mutex;
  std::condition_variable_any failed;
  std::optional<Error> failure;
  const auto fail = [&](const Error& error) {
    const std::lock_guard lock(mutex);
    if (!failure) failure = error;
    failed.notify_all();
  };
  std::vector<std::jthread> threads;
  try {
    while (threads.size() < options.concurrency) threads.emplace_back([&] { fail(pool.work()); });
  } catch (const std::system_error& error) {
    fail({ErrorCode::kResourceError, queue, std::string("cannot start a thread: ") + error.what()});
  }

  std::unique_lock lock(mutex);
  failed.wait(lock, options.stop, [&] { return failure.has_value(); });
  Status status = failure ? Status(*failure) : Status();
  lock.unlock();
  consumer->close();
  threads.clear();  // waits for the running jobs
  consumer->core_->wait_for_jobs();
  return status;
}

Error WorkerPool::work() {
  while (true) {
    const Result<Deliveries> taken = next_job();
    if (!taken) return taken.error();
    run((*taken)[0]);
  }
}

Result<Deliveries> WorkerPool::next_job() {
  if (consumer_.is_inherited()) return inherited_error();
  const std::lock_guard turn(turn_);
  return consumer_.next_batch(1, std::chrono::milliseconds::max());
}

void WorkerPool::run(const Delivery& job) {
  JobScope scope(window_);
  const std::optional<std::string> failure = call_handler(job);
  if (consumer_.is_inherited()) return;
  if (consumer_.end_job(job.id())) {
    if (!scope.has_publishes()) return;
    window_.end_job(*scope.publishes(), [&window = window_](const std::optional<Error>& refusal) {
      if (refusal) window.report_later(*refusal);
    });
  } else if (failure || !scope.has_publishes() || job.revoked()) {
    settle(job, failure);
  } else {
    window_.end_job(*scope.publishes(), [job](const std::optional<Error>& refusal) {
      settle(job, refusal.transform(&Error::to_string));
    });
  }
}

std::optional<std::string> WorkerPool::call_handler(const Delivery& job) {
  try {
    handler_(job);
    return std::nullopt;
  } catch (const std::exception& error) {
    return error.what();
  } catch (...) {
    return "the handler threw an exception that is no std::exception";
  }
}

void WorkerPool::settle(const Delivery& job, const std::optional<std::string>& failure) {
  SettledRange outcome{job.id(), job.id(), failure ? v1::OUTCOME_REQUEUE : v1::OUTCOME_ACK};
  if (failure) outcome.reason = failure_reason(*failure);
  job.frame_->consumer().settle_job(*job.frame_, outcome);
}

}  // namespace segue::client
