#include "common/metrics/exporter.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <ctime>
#include <mutex>
#include <optional>
#include <utility>
#include <vector>

#include "common/config/config_values.h"
#include "common/http_server/allowed_hosts.h"
#include "common/http_server/server.h"
#include "common/metrics/loop_timer.h"
#include "common/metrics/process_metrics.h"
#include "common/metrics/report.h"

namespace segue::metrics {
namespace {

constexpr std::chrono::seconds kStuckAfter{10};
constexpr std::size_t kMaxConnections = 16;
// Leaves connections for the probes while scrapes wait for a stuck event loop.
constexpr std::size_t kMaxWaitingScrapes = 4;
// Pausing after a scrape limits continuous scraping to about 2 % of the event loop's time.
constexpr int kPausePerLoopTime = 50;
constexpr Duration kMaxScrapePause = std::chrono::seconds(2);

http::Response probe_response(const std::string& problem) {
  return {problem.empty() ? 200 : 503, (problem.empty() ? "ok" : problem) + "\n",
          "text/plain; charset=utf-8"};
}

Duration thread_cpu_time() {
  timespec time{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return std::chrono::seconds(time.tv_sec) + std::chrono::nanoseconds(time.tv_nsec);
}

}  // namespace

class Exporter::State : public std::enable_shared_from_this<State> {
 public:
  State(Member member, Mailbox& mailbox, NewSnapshot new_snapshot)
      : member_(std::move(member)), mailbox_(mailbox), new_snapshot_(std::move(new_snapshot)) {}

  // ---- On the event loop

  void update(std::string_view not_ready, bool running) {
    const std::lock_guard lock(mutex_);
    not_ready_ = not_ready;
    if (running) last_tick_ = clock_.now();
  }

  void on_iteration(TimePoint now) { loop_timer_.on_iteration(now, thread_cpu_time); }

  http::AllowedHosts& hosts() { return hosts_; }

  void stop() {
    const std::lock_guard lock(mutex_);
    stopped_ = true;
    changed_.notify_one();
  }

  // ---- On the HTTP server's thread

  void handle(const http::Request& request, http::Respond respond) {
    const std::string_view path = request.path();
    if (path != "/metrics" && path != "/healthz" && path != "/readyz") {
      return respond(http::error_response(404, "the paths are /metrics, /healthz and /readyz"));
    }
    if (request.method != "GET") {
      http::Response refusal = http::error_response(405, "use GET");
      refusal.headers.emplace_back("Allow", "GET, HEAD");
      return respond(std::move(refusal));
    }
    if (auto refusal = hosts_.refusal(request); refusal && path == "/metrics")
      return respond(*std::move(refusal));
    const std::lock_guard lock(mutex_);
    const std::string stuck = why_stuck();
    if (path == "/healthz" || !stuck.empty()) return respond(probe_response(stuck));
    if (path == "/readyz") return respond(probe_response(not_ready_));
    if (waiting_.size() >= kMaxWaitingScrapes) {
      return respond(probe_response("too many scrapes are waiting; retry later"));
    }
    waiting_.push_back(std::move(respond));
    changed_.notify_one();
  }

  // ---- On the exporter's thread

  void serve_scrapes() {
    std::unique_lock lock(mutex_);
    while (true) {
      changed_.wait(lock, [this] { return stopped_ || !waiting_.empty(); });
      if (stopped_) return;
      // Later requests wait for the next snapshot, so that no response is older than its request.
      const std::vector<http::Respond> requests = std::exchange(waiting_, {});
      if (last_tick_) {
        post_collect({});
        changed_.wait(lock, [this] { return stopped_ || collected_.snapshot != nullptr; });
        if (stopped_) return;
      }
      const Collection done = std::exchange(collected_, {});
      const bool ready = not_ready_.empty();
      lock.unlock();
      const std::string text = format(done, ready);
      for (const http::Respond& respond : requests) {
        respond({200, text, "text/plain; version=0.0.4; charset=utf-8"});
      }
      lock.lock();
      changed_.wait_for(lock, std::min(done.loop_time * kPausePerLoopTime, kMaxScrapePause),
                        [this] { return stopped_; });
    }
  }

 private:
  struct Collection {
    std::shared_ptr<Snapshot> snapshot;
    Duration loop_time{};
    Duration longest_iteration{};
  };

  /// Requires `mutex_`.
  std::string why_stuck() const {
    const Duration silence = last_tick_ ? clock_.now() - *last_tick_ : Duration::zero();
    if (silence < kStuckAfter) return {};
    return fmt::format("the event loop has not run for {} s", silence / std::chrono::seconds(1));
  }

  void post_collect(Collection collection) {
    mailbox_.post([self = shared_from_this(), collection = std::move(collection)]() mutable {
      self->collect(std::move(collection));
    });
  }

  /// Runs on the event loop.
  void collect(Collection collection) {
    const TimePoint began = clock_.now();
    if (collection.snapshot == nullptr) collection.snapshot = new_snapshot_();
    const Step step = collection.snapshot->collect();
    collection.loop_time += clock_.now() - began;
    if (step == Step::kRetryLater) return post_collect(std::move(collection));
    collection.longest_iteration = loop_timer_.longest();
    const std::lock_guard lock(mutex_);
    collected_ = std::move(collection);
    changed_.notify_one();
  }

  /// `collection` has no snapshot while the process is starting.
  std::string format(const Collection& collection, bool ready) const {
    Report report(member_.id);
    report.gauge("segue_info", "Always 1. The labels describe the process.")
        .add(1, {{"cluster_name", member_.cluster},
                 {"role", member_.role},
                 {"version", SEGUE_VERSION}});
    report.gauge("segue_ready", "1 if /readyz succeeds, otherwise 0.").add(ready);
    report.gauge("process_start_time_seconds", "When the process started, in Unix time.")
        .add(started_ms_ / 1000);
    report_process(report);
    if (collection.snapshot == nullptr) return report.text();
    report
        .gauge("segue_longest_loop_iteration_seconds",
               "The most CPU time that one iteration of the event loop took in the last one "
               "to two minutes.")
        .add(std::chrono::duration<double>(collection.longest_iteration).count());
    collection.snapshot->write(report);
    return report.text();
  }

  const Member member_;
  Mailbox& mailbox_;
  const NewSnapshot new_snapshot_;
  const SystemClock clock_{};
  const std::int64_t started_ms_ = clock_.wall_ms();
  http::AllowedHosts hosts_;
  LoopTimer loop_timer_;  // used only on the event loop

  std::mutex mutex_;  // protects the members below, which all three threads use
  std::condition_variable changed_;
  std::string not_ready_ = "starting";
  std::optional<TimePoint> last_tick_;
  std::vector<http::Respond> waiting_;
  Collection collected_;
  bool stopped_ = false;
};

Exporter::Exporter(Member member, Mailbox& mailbox, NewSnapshot new_snapshot)
    : state_(std::make_shared<State>(std::move(member), mailbox, std::move(new_snapshot))) {}

Exporter::~Exporter() {
  state_->stop();
  if (thread_.joinable()) thread_.join();
}

Status Exporter::listen(tcp::Server& server, const std::string& address, Logger& log) {
  if (address.empty()) return {};
  http::Limits limits;
  limits.max_connections = kMaxConnections;
  limits.max_buffered_bytes = 8 << 20;
  limits.io_timeout = limits.handler_timeout = kStuckAfter;
  const Result<std::string> bound =
      http::listen(server, address, limits, std::bind_front(&State::handle, state_));
  if (!bound) return Status(bound.status().code(), "metrics_listen: " + bound.status().message());
  thread_ = std::thread(&State::serve_scrapes, state_);
  log.info("http_listening", {{"listener", "metrics"}, {"address", *bound}});
  return {};
}

void Exporter::set_allowed_hosts(const std::string& address, std::vector<std::string> names) {
  // Beyond loopback, scrapers use whichever names the network has for this host.
  if (!is_local_endpoint("tcp://" + address)) names = {"*"};
  state_->hosts().set(std::move(names));
}

void Exporter::on_starting(std::string_view reason) {
  state_->update(reason, false);
}

void Exporter::on_tick(std::string_view not_ready) {
  state_->update(not_ready, true);
}

void Exporter::on_iteration(TimePoint now) {
  state_->on_iteration(now);
}

}  // namespace segue::metrics
