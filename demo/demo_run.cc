#include "demo/demo_run.h"

#include <fmt/core.h>

#include <algorithm>
#include <set>

#include "client/cli/terminal/exit_codes.h"
#include "client/cli/terminal/table_output.h"

namespace segue::demo {

namespace {

using std::chrono::milliseconds;

// The minimum time that the killed node stays down while publishing continues.
constexpr milliseconds kOutage{1000};
constexpr milliseconds kPollInterval{20};
// The node is killed once 10% of all messages are confirmed. Publishing pauses at 30% until the
// node is back, and at 40% until the router has restarted.
constexpr std::uint64_t kKillNodePercent = 10;
constexpr std::uint64_t kNodeBackPercent = 30;
constexpr std::uint64_t kRouterBackPercent = 40;
// Each of the four steps that resize the cluster allows this share of all messages.
constexpr std::uint64_t kResizeStepPercent = 14;
// The default rate spreads publishing over about this many seconds.
constexpr std::uint64_t kSeconds = 10;
constexpr std::uint64_t kMinRate = 2000;

std::string in_seconds(Duration time) {
  return fmt::format("{:.1f} s", std::chrono::duration<double>(time).count());
}

std::string per_second(std::uint64_t count, Duration time) {
  const double elapsed = std::max(0.001, std::chrono::duration<double>(time).count());
  return grouped(static_cast<std::uint64_t>(static_cast<double>(count) / elapsed)) + "/s";
}

}  // namespace

DemoRun::DemoRun(cli::Console& console, const RecordFile& file, DemoOptions options)
    : console_(console),
      file_(file),
      options_(std::move(options)),
      start_(clock_.now()),
      plan_(file.records().size(), options_.producers, options_.messages),
      checker_(file, plan_, queue_plans(file.kind())),
      rate_(options_.rate > 0 ? options_.rate : std::max(kMinRate, plan_.total() / kSeconds)) {
  for (const QueuePlan& plan : queue_plans(file.kind())) queues_.push_back({plan, 0, {}});
}

int DemoRun::run(DemoDirectory& directory) {
  print_step(fmt::format("the file: {}, {}{}{}", printable(options_.file_name),
                         grouped(file_.records().size()),
                         file_.kind() == RecordFile::Kind::kPackages ? " packages, " : " lines, ",
                         human_bytes(file_.bytes())));
  const bool completed = start_cluster(directory.path()) && declare_queues() && start_clients() &&
                         crash_node() && restart_router() && resize_cluster() &&
                         finish_publishing() && wait_for_empty_queues();
  if (!pace_) {
    // The demo failed before publishing started, so there are no results to report.
    stop_cluster();
    return exit_code_;
  }
  stop_clients();
  stop_cluster();
  // Skip the report after an interrupt, because it would count messages in flight as lost.
  if (exit_code_ == cli::kExitInterrupted) return exit_code_;
  const int code = report();
  if (code != cli::kExitOk || !completed) {
    directory.keep();
    print_step("data and logs kept in " + directory.path());
  }
  return code;
}

bool DemoRun::start_cluster(const std::string& directory) {
  Result<std::unique_ptr<DemoCluster>> cluster = DemoCluster::start(directory, options_.binaries);
  if (!cluster) return give_up(cli::kExitRefused, cluster.status().message());
  cluster_ = std::move(cluster).value();
  return wait_until("the cluster to be up", [&] {
    if (!connection_) {
      client::ConnectionOptions options;
      options.routers = {cluster_->router_endpoint()};
      options.client_name = "demo";
      options.connect_timeout = milliseconds(500);
      client::Result<client::Connection> connection = client::Connection::open(std::move(options));
      if (!connection) return false;
      connection_.emplace(std::move(connection).value());
    }
    return DemoCluster::is_healthy(*connection_);
  });
}

bool DemoRun::declare_queues() {
  print_step(fmt::format("a router and {} are up: {}", counted(cluster_->node_ids().size(), "node"),
                         cluster_->router_endpoint()));
  client::Admin& admin = connection_->admin();
  admin.set_timeout(std::chrono::seconds(20));
  client::ExchangeOptions topic;
  topic.type = "topic";
  const client::Status declared = admin.declare_exchange(kExchange, topic);
  if (!declared) {
    return give_up(cli::kExitRefused, fmt::format("cannot declare exchange '{}': {}", kExchange,
                                                  declared.error().to_string()));
  }
  std::set<std::string> nodes;
  for (std::size_t i = 0; i < queues_.size(); ++i) {
    if (!declare_queue(i)) return false;
    nodes.insert(queues_[i].node);
  }
  if (nodes.size() < cluster_->node_ids().size()) {
    fail(Check::kPlacement, fmt::format("the queues use only {} of {}", nodes.size(),
                                        counted(cluster_->node_ids().size(), "node")));
  }
  print_step(fmt::format("{} on {} are bound to the topic exchange '{}'",
                         counted(queues_.size(), "queue"), counted(nodes.size(), "node"),
                         kExchange));
  return true;
}

bool DemoRun::declare_queue(std::size_t index) {
  PlacedQueue& queue = queues_[index];
  client::Admin& admin = connection_->admin();
  const client::Result<client::DeclaredQueue> declared = admin.declare_queue(queue.plan.name);
  if (!declared) {
    return give_up(cli::kExitRefused, fmt::format("cannot declare queue '{}': {}", queue.plan.name,
                                                  declared.error().to_string()));
  }
  queue.shard = declared->shard;
  queue.node = declared->node;
  for (const std::string& pattern : queue.plan.patterns) {
    const client::Status bound = admin.bind({kExchange, queue.plan.name, pattern, {}});
    if (bound) continue;
    return give_up(cli::kExitRefused,
                   fmt::format("cannot bind queue '{}' by '{}': {}", queue.plan.name, pattern,
                               bound.error().to_string()));
  }
  return true;
}

bool DemoRun::start_clients() {
  const std::string& router = cluster_->router_endpoint();
  for (std::size_t i = 0; i < queues_.size(); ++i) {
    auto consumer = QueueConsumer::start(router, queues_[i].plan.name, i, checker_);
    if (!consumer) {
      return give_up(cli::kExitRefused,
                     fmt::format("cannot consume queue '{}': {}", queues_[i].plan.name,
                                 consumer.error().to_string()));
    }
    consumers_.push_back(std::move(consumer).value());
  }
  publishing_since_ = clock_.now();
  pace_.emplace(rate_, publishing_since_);
  const ProducerContext context{file_, plan_, checker_, *pace_, router, options_.deadline};
  for (std::size_t i = 0; i < plan_.producers(); ++i) {
    auto producer = Producer::start(context, i);
    if (!producer) {
      return give_up(cli::kExitRefused, fmt::format("cannot connect producer {}: {}", i + 1,
                                                    producer.error().to_string()));
    }
    producers_.push_back(std::move(producer).value());
  }
  print_step(
      fmt::format("{} producers publish {} ({} passes), {}/s at first; each queue is consumed",
                  plan_.producers(), counted(plan_.total(), "message"), grouped(plan_.passes()),
                  grouped(rate_)));
  return true;
}

std::string DemoRun::choose_victim() {
  if (!options_.victim.empty()) return options_.victim;
  // Choose the node with the busiest queue, but avoid the node of queues_[0]. That queue receives
  // every message, so no message could be confirmed while its node is down.
  const PlacedQueue* busiest = nullptr;
  std::uint64_t max_messages = 0;
  for (std::size_t i = 1; i < queues_.size(); ++i) {
    const auto messages =
        checker_.with([&](const Checker& checker) { return checker.expected(i); });
    if (queues_[i].node == queues_[0].node || messages <= max_messages) continue;
    max_messages = messages;
    busiest = &queues_[i];
  }
  return busiest != nullptr ? busiest->node : queues_[0].node;
}

std::string DemoRun::queues_of(const std::string& node) const {
  std::string names;
  for (const PlacedQueue& queue : queues_) {
    if (queue.node == node) names += (names.empty() ? "" : ", ") + queue.plan.name;
  }
  return names.empty() ? "no queues" : names;
}

bool DemoRun::crash_node() {
  const std::uint64_t total = plan_.total();
  pace_->set_limit(total * kNodeBackPercent / 100);
  if (!wait_until("the first confirms",
                  [&] { return confirmed() >= total * kKillNodePercent / 100; })) {
    return false;
  }
  const std::string victim = choose_victim();
  const std::uint64_t before = confirmed();
  const Status killed = cluster_->kill(victim);
  if (!killed.is_ok()) return fail(Check::kProcesses, killed.message());
  const TimePoint died = clock_.now();
  print_step(fmt::format("SIGKILL for node {} ({}) after {} confirms", victim, queues_of(victim),
                         grouped(before)));
  // Restart the node only after the router has noticed the failure, so that retransmission is
  // exercised.
  if (!wait_until("the router to detect the loss of node " + victim, [&] {
        return clock_.now() >= died + kOutage && DemoCluster::is_node_down(*connection_, victim);
      })) {
    return false;
  }
  const std::uint64_t during = confirmed() - before;
  const Status started = cluster_->start_again(victim);
  if (!started.is_ok()) return fail(Check::kProcesses, started.message());
  print_step(fmt::format("restarting node {}; during its {} outage, {} were confirmed", victim,
                         in_seconds(clock_.now() - died), counted(during, "message")));
  const TimePoint back = clock_.now();
  if (!wait_until(fmt::format("node {} to serve its shards", victim),
                  [&] { return DemoCluster::is_healthy(*connection_); })) {
    return false;
  }
  print_step(
      fmt::format("node {} serves its shards, {} later", victim, in_seconds(clock_.now() - back)));
  return true;
}

bool DemoRun::restart_router() {
  const std::uint64_t total = plan_.total();
  const std::string router = DemoCluster::kRouter;
  pace_->set_limit(total * kRouterBackPercent / 100);
  if (!wait_until("further confirms",
                  [&] { return confirmed() >= total * kNodeBackPercent / 100; })) {
    return false;
  }
  const TimePoint since = clock_.now();
  const Status ended = cluster_->terminate(router);
  if (!ended.is_ok()) return fail(Check::kProcesses, ended.message());
  const Status started = cluster_->start_again(router);
  if (!started.is_ok()) return fail(Check::kProcesses, started.message());
  print_step(fmt::format("router {} was stopped and restarted", router));
  const std::uint64_t before = confirmed();
  const std::uint64_t limit = total * kRouterBackPercent / 100;
  if (!wait_until(fmt::format("router {} to resume", router), [&] {
        const std::uint64_t now = confirmed();
        return DemoCluster::is_healthy(*connection_) && (now > before || now == limit);
      })) {
    return false;
  }
  print_step(fmt::format("clients reconnected and confirms resumed after {}",
                         in_seconds(clock_.now() - since)));
  return true;
}

bool DemoRun::resize_cluster() {
  ResizeSteps steps(*this, *cluster_, *connection_);
  const std::function<bool()> script[] = {
      [&] { return steps.add_nodes(3); },
      [&] { return steps.move_with_kill(queues_[0].shard, "n4"); },
      [&] { return steps.rebalance(); },
      [&] {
        return steps.remove_nodes({"n1", "n2", "n3", "n4"});
      }};
  std::uint64_t percent = kRouterBackPercent;
  for (const auto& step : script) {
    percent += kResizeStepPercent;
    pace_->set_limit(plan_.total() * percent / 100);
    const std::uint64_t before = confirmed();
    if (!step()) return false;
    print_step(fmt::format("{} confirmed meanwhile", counted(confirmed() - before, "message")));
  }
  if (const auto status = connection_->admin().cluster_status()) {
    for (PlacedQueue& queue : queues_) queue.node = status->shards.at(queue.shard).node;
  }
  return true;
}

bool DemoRun::finish_publishing() {
  pace_->set_limit(plan_.total());
  pace_->lift_rate();
  if (!wait_until("every message to be confirmed and consumed", [&] {
        return checker_.with([](const Checker& checker) { return checker.complete(); });
      })) {
    return false;
  }
  print_step("everything is confirmed and consumed");
  return true;
}

bool DemoRun::queues_are_empty() {
  connection_->admin().set_timeout(std::chrono::seconds(2));
  for (const PlacedQueue& queue : queues_) {
    const auto status = connection_->admin().queue_status(queue.plan.name);
    if (!status || !status->available || status->ready + status->unacked > 0) return false;
  }
  return true;
}

bool DemoRun::wait_for_empty_queues() {
  constexpr std::chrono::seconds kSettling{10};
  publishing_time_ = clock_.now() - publishing_since_;
  const TimePoint until = clock_.now() + kSettling;
  bool empty = false;
  if (!wait_until("the queues to be empty", [&] {
        empty = queues_are_empty();
        return empty || clock_.now() >= until;
      })) {
    return false;
  }
  if (empty) return true;
  for (const PlacedQueue& queue : queues_) {
    const auto status = connection_->admin().queue_status(queue.plan.name);
    if (!status) {
      fail(Check::kLeftOver,
           fmt::format("queue '{}': {}", queue.plan.name, status.error().to_string()));
    } else if (!status->available || status->ready + status->unacked > 0) {
      fail(Check::kLeftOver,
           fmt::format("queue '{}' has {} ready and {} unacked messages", queue.plan.name,
                       grouped(status->ready), grouped(status->unacked)));
    }
  }
  return true;
}

void DemoRun::stop_clients() {
  console_.end_progress();
  if (publishing_time_.count() == 0) publishing_time_ = clock_.now() - publishing_since_;
  pace_->stop();
  producers_.clear();
  for (const auto& consumer : consumers_) consumer->stop();
  connection_.reset();
}

void DemoRun::stop_cluster() {
  connection_.reset();
  if (!cluster_) return;
  if (!cluster_->stop()) {
    fail(Check::kProcesses, "a process did not shut down in time");
  }
}

int DemoRun::report() {
  std::vector<QueueReport> rows;
  for (std::size_t i = 0; i < queues_.size(); ++i) {
    const PlacedQueue& queue = queues_[i];
    rows.push_back({queue.plan.name, queue.plan.patterns, queue.shard, queue.node,
                    checker_.with([&](const Checker& checker) { return checker.counts(i); }),
                    i < consumers_.size() ? consumers_[i]->active() : Duration{0}});
  }
  const std::uint64_t all = confirmed();
  const std::vector<Finding> findings =
      checker_.with([](Checker& checker) { return checker.finish(); });
  console_.write(fmt::format("\n{}\n{} confirmed in {}, {}\n{}", report_table(rows),
                             counted(all, "message"), in_seconds(publishing_time_),
                             per_second(all, publishing_time_), report_findings(findings)));
  console_.flush();
  if (exit_code_ != cli::kExitOk) return exit_code_;
  return all_passed(findings) ? cli::kExitOk : cli::kExitRefused;
}

std::uint64_t DemoRun::confirmed() {
  return checker_.with([](const Checker& checker) { return checker.confirmed(); });
}

void DemoRun::show_progress(const std::string& waiting_for) {
  std::uint64_t consumed = 0;
  std::uint64_t expected = 0;
  checker_.with([&](const Checker& checker) {
    for (std::size_t i = 0; i < queues_.size(); ++i) {
      consumed += checker.counts(i).consumed;
      expected += checker.expected(i);
    }
  });
  console_.progress(fmt::format("[{}] confirmed {} of {}, consumed {} of {}; waiting for {}",
                                in_seconds(clock_.now() - start_), grouped(confirmed()),
                                grouped(plan_.total()), grouped(consumed), grouped(expected),
                                waiting_for));
}

bool DemoRun::wait_until(const std::string& waiting_for, const std::function<bool()>& done) {
  while (!done()) {
    if (console_.stop_requested()) return give_up(cli::kExitInterrupted, "interrupted");
    const std::vector<std::string> deaths = cluster_->unexpected_deaths();
    for (const std::string& death : deaths) {
      print_step(death);
      fail(Check::kProcesses, death.substr(0, death.find('\n')));
    }
    if (!deaths.empty()) return give_up(cli::kExitRefused, "a process exited unexpectedly");
    if (clock_.now() - start_ >= options_.deadline) {
      print_queues();
      return give_up(cli::kExitTimeout,
                     fmt::format("not done within {}, waiting for {} with {} of {} confirmed; "
                                 "--deadline gives it more time",
                                 in_seconds(options_.deadline), waiting_for, grouped(confirmed()),
                                 counted(plan_.total(), "message")));
    }
    show_progress(waiting_for);
    console_.wait_readable(-1, static_cast<int>(kPollInterval.count()));
  }
  return true;
}

void DemoRun::print_queues() {
  if (!connection_) return;
  connection_->admin().set_timeout(std::chrono::seconds(2));
  for (std::size_t i = 0; i < consumers_.size(); ++i) {
    const std::string& name = queues_[i].plan.name;
    const auto status = connection_->admin().queue_status(name);
    print_step(fmt::format(
        "queue {}: {}; {} buffered in the client", name,
        status ? fmt::format("{} ready, {} unacked, {}, {} delivered", grouped(status->ready),
                             grouped(status->unacked), counted(status->consumers, "consumer"),
                             grouped(status->delivered_total))
               : status.error().to_string(),
        grouped(consumers_[i]->buffered())));
  }
}

bool DemoRun::give_up(int exit_code, const std::string& why) {
  exit_code_ = exit_code;
  console_.note("segue-demo: aborted: " + why);
  return false;
}

bool DemoRun::fail(Check check, const std::string& what) {
  checker_.with([&](Checker& checker) { checker.fail(check, what); });
  return false;
}

void DemoRun::print_step(const std::string& line) {
  console_.write(fmt::format("[{}] {}\n", in_seconds(clock_.now() - start_), line));
  console_.flush();
}

}  // namespace segue::demo
