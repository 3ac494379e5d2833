#include "cli/args/durability_option.h"
#include "cli/commands/commands.h"
#include "cli/connection/endpoint.h"
#include "cli/connection/session.h"
#include "cli/load/load_generator.h"
#include "cli/terminal/exit_codes.h"

namespace segue::cli {

namespace {

constexpr const char* kBenchDescription =
    "Generates load on temporary queues and reports throughput, latency and CPU time. Router and "
    "node CPU time is included for processes that run on this machine during the whole test.\n\n"
    "Latency is measured from the publish. With --rate it is measured from the scheduled publish "
    "time, so a stall counts against every message it delays. End-to-end latency requires bodies "
    "of at least 8 bytes.\n\n"
    "Exits with 1 if any message was rejected, unconfirmed or undelivered.\n\n"
    "Examples:\n"
    "  segue bench                  # publish 1 KiB messages for 10 s\n"
    "  segue bench --consumers 1    # publish, consume and acknowledge concurrently\n"
    "  segue bench --count 1000000 --consumers 1 --drain\n"
    "  segue bench --rate 1000 --consumers 1 --for 30s --json\n";

class BenchCommand final : public Command {
 public:
  void declare(OptionTable& options) override {
    options.size(
        load_.size,
        {"size", 's', "BYTES", "body size, e.g. 100 or 16KiB, up to 16MiB (default: 1KiB)"}, 0,
        16u << 20);
    options.number(load_.queues,
                   {"queues", 'q', "N", "number of queues, used round-robin (default: 1)"}, 1,
                   10'000);
    options.number(load_.producers,
                   {"producers", 0, "N", "number of publishing connections (default: 1)"}, 1, 1000);
    options.number(load_.consumers,
                   {"consumers", 'c', "N",
                    "number of consuming connections, which share the queues (default: 0)"},
                   0, 1000);
    options.number(
        load_.window,
        {"window", 'w', "N", "maximum unconfirmed messages per producer (default: 1000)"}, 1,
        60'000);
    options.number(
        load_.prefetch,
        {"prefetch", 'p', "N", "maximum unacknowledged messages per subscription (default: 1000)"},
        1, 1'000'000);
    options.number(load_.rate, {"rate", 0, "N", "total messages per second (default: unlimited)"},
                   1, 10'000'000);
    options.duration(load_.duration,
                     {"for", 0, "TIME", "how long to publish, e.g. 30s or 2m (default: 10s)"});
    options.number(load_.count,
                   {"count", 'n', "N", "publish N messages instead of running for a fixed time"}, 1,
                   UINT64_MAX);
    options.exclusive("count", "for");
    options.custom({"durability", 0, kDurabilityValue,
                    "sync, or a sync interval such as 50ms (default: the cluster setting)"},
                   [this](std::string_view value) {
                     SEGUE_ASSIGN_OR_RETURN(parsed, parse_durability(value));
                     const auto* ms = parsed.as<std::int64_t>();
                     load_.durability = ms == nullptr ? "sync" : std::to_string(*ms);
                     return Status::ok();
                   });
    options.flag(load_.transient, {"transient", 0, "", "use in-memory queues"});
    options.flag(load_.drain,
                 {"drain", 0, "", "start consuming only after publishing has finished"});
    declare_json(options);
    session_.declare(options);
  }

  Status check(const OptionTable& options) override {
    if (load_.drain && load_.consumers == 0) load_.consumers = 1;
    if (options.given("timeout")) load_.connection.request_timeout = session_.timeout;
    if (load_.duration.count() == 0) {
      return usage_error("option --for: expected a positive duration, e.g. 500ms or 10s, got 0");
    }
    return Status::ok();
  }

  int run(Console& console) override {
    int exit_code = kExitOk;
    session_.shuffle_routers = true;
    const std::optional<Endpoint> endpoint = session_.address(console, load_.connection, exit_code);
    if (!endpoint) return exit_code;
    load_.connection.client_name = "segue bench";
    load_.connection.connect_timeout = session_.timeout;
    StallTracker stalls;
    track_stalls(load_.connection, stalls);
    const auto report = run_load(load_, [&](const std::string& progress) {
      console.progress(progress);
      return console.stop_requested();
    });
    console.end_progress();
    if (!report && report.error().code == client::ErrorCode::kDisconnected) {
      return cli::report(console, connecting_to(*endpoint),
                         shorten_connect_error(report.error(), stalls));
    }
    if (!report) return cli::report(console, "run the benchmark", report.error());
    console.write(json_ ? load_report_json(load_, *report) : load_report_text(load_, *report));
    if (console.stop_requested()) return kExitInterrupted;
    const bool succeeded = report->problem.empty() && report->rejected == 0;
    return succeeded ? kExitOk : kExitRefused;
  }

 private:
  LoadOptions load_;
  SessionOptions session_;
};

}  // namespace

CommandEntry bench_command() {
  return {"bench", "measure throughput and latency", kBenchDescription, make_command<BenchCommand>};
}

}  // namespace segue::cli
