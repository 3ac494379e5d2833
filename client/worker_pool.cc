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

namespace segue::client {

Status WorkerPool::serve(ConnectionCore& connection, const std::string& queue,
                         const ServeOptions& options, const Consumer::Handler& handler) {
  if (options.concurrency == 0 || !handler) {
    return Error{ErrorCode::kInvalidArgument, queue,
                 "serve() needs a handler, and a concurrency of 1 or more"};
  }
  ConsumerOptions terms{.tag = options.tag};
  if (options.concurrency > PrefetchWindow::kMaxSize) terms.prefetch = options.concurrency;
  Result<Consumer> consumer = connection.subscribe(queue, terms, {.is_worker_pool = true});
  if (!consumer) return consumer.error();

  WorkerPool pool(*consumer->core_, handler);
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
  return status;  // after the threads have finished their jobs
}

Error WorkerPool::work() {
  while (true) {
    const Result<Delivery> job = next_job();
    if (!job) return job.error();
    if (!job->session_ended()) run(*job);
    const std::lock_guard lock(mutex_);
    running_.erase(running_.find(job->frame_->session()));
    job_ended_.notify_one();
  }
}

Result<Delivery> WorkerPool::next_job() {
  const std::lock_guard turn(turn_);
  const Result<Deliveries> taken = consumer_.next_batch(1, std::chrono::milliseconds::max());
  if (!taken) return taken.error();
  const Delivery job = (*taken)[0];
  const std::uint64_t session = job.frame_->session();
  std::unique_lock lock(mutex_);
  // The broker has requeued the jobs of an earlier session, and no longer reserves their groups.
  if (job.frame_->client_keeps_order())
    job_ended_.wait(lock, [&] { return running_.empty() || *running_.begin() == session; });
  running_.insert(session);
  return job;
}

void WorkerPool::run(const Delivery& job) {
  std::optional<std::string> failure;
  try {
    handler_(job);
  } catch (const std::exception& error) {
    failure = error.what();
  } catch (...) {
    failure = "the handler threw an exception that is no std::exception";
  }
  if (!consumer_.holds(job.frame_->session(), job.tag())) return;
  if (failure) {
    job.requeue(*failure);
  } else {
    job.ack();
  }
}

}  // namespace segue::client
