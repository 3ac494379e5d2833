#include "tests/bench/matrix/bench_client.h"

#include <fmt/format.h>
#include <signal.h>

#include <chrono>
#include <thread>
#include <utility>

namespace segue::bench {

Status failed(const std::string& action, const client::Error& error) {
  return Status(Code::kInternalError, action + ": " + error.to_string());
}

Result<client::Connection> connect(const TestBed& bed) {
  client::ConnectionOptions options;
  options.routers = {bed.router()};
  options.client_name = "bench";
  options.connect_timeout = kStepTimeout;
  options.request_timeout = kStepTimeout;
  options.full_timeout = kStepTimeout;
  options.max_in_flight_messages = 20'000;
  auto connection = client::Connection::open(std::move(options));
  if (!connection) return failed("connect", connection.error());
  return std::move(connection.value());
}

Result<cli::LoadReport> run_load_on(const TestBed& bed, cli::LoadOptions load) {
  load.connection.routers = {bed.router()};
  auto report = cli::run_load(load, [](const std::string&) { return false; });
  if (!report) return failed("the load", report.error());
  if (!report->problem.empty()) return Status(Code::kInternalError, report->problem);
  return std::move(*report);
}

Status restart_node(TestBed& bed) {
  SEGUE_RETURN_IF_ERROR(bed.cluster().end("n1", SIGKILL, std::chrono::seconds(20)));
  return bed.cluster().start_again("n1");
}

Result<client::QueueDescription> wait_available(client::Connection& connection,
                                                const std::string& queue) {
  const auto deadline = std::chrono::steady_clock::now() + kStepTimeout;
  while (std::chrono::steady_clock::now() < deadline) {
    const auto status = connection.admin().queue_status(queue);
    if (status && status->available) return *status;
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
  }
  return Status(Code::kTimeout, fmt::format("queue {} is still unavailable", queue));
}

}  // namespace segue::bench
