#include <chrono>

#include "client/cli/args/command.h"
#include "client/cli/local_cluster/local_cluster.h"
#include "client/cli/terminal/exit_codes.h"
#include "common/net/zmq_socket.h"
#include "demo/demo_run.h"

namespace segue::demo {

namespace {

constexpr const char* kDemoDescription =
    "Starts a router and three nodes in a temporary directory. Publishes every record of FILE to a "
    "topic exchange, with the routing key <section>.<priority>, and consumes from queues on all "
    "nodes. Midway, kills a node with SIGKILL, restarts it, and then restarts the router. Grows "
    "the cluster to six nodes, killing one during a shard move, and shrinks it to two. Verifies "
    "that every confirmed record reached every matching queue, unchanged and in order, and that "
    "all duplicates are flagged as redelivered.\n\n"
    "FILE is a Debian package database, or any text file with one record per line. A small file is "
    "published several times.\n\n"
    "Exit codes: 0 all checks passed, 1 a check failed, 75 deadline exceeded.\n\n"
    "Examples:\n"
    "  segue-demo\n"
    "  segue-demo /usr/share/dict/words --messages 100000 --rate 20000\n";

class DemoCommand final : public cli::Command {
 public:
  void declare(cli::OptionTable& options) override {
    options.number(messages_,
                   {"messages", 'm', "N", "publish at least N messages (default: 20000)"}, 1,
                   100'000'000);
    options.number(producers_, {"producers", 'p', "N", "number of producers (default: 4)"}, 1, 64);
    options.number(rate_,
                   {"rate", 0, "N",
                    "messages per second until the cluster has shrunk (default: a tenth of all "
                    "messages, at least 2000)"},
                   1, 10'000'000);
    options.choice(victim_, {"kill", 0, "NODE", "the node to kill (default: one with busy queues)"},
                   {"n1", "n2", "n3"});
    options.duration(deadline_, {"deadline", 0, "TIME", "time limit for the run (default: 180s)"});
    options.flag(keep_, {"keep", 0, "", "keep the data directory even on success"});
    options.positional(file_, {"FILE", "the input file (default: /var/lib/dpkg/status)", false});
  }

  int run(cli::Console& console) override {
    const Result<RecordFile> file = RecordFile::load(file_);
    if (!file) {
      console.note("segue-demo: " + file.status().message());
      return cli::kExitInputOutput;
    }
    const Result<std::unique_ptr<DemoDirectory>> directory = DemoDirectory::make();
    if (!directory) {
      console.note("segue-demo: " + directory.status().message());
      return cli::kExitInputOutput;
    }
    if (keep_) {
      directory.value()->keep();
      console.note("data and logs: " + directory.value()->path());
    }
    DemoOptions options;
    options.file_name = file_;
    options.binaries = cli::own_directory();
    options.messages = messages_;
    options.producers = producers_;
    options.rate = rate_.value_or(0);
    options.victim = victim_;
    options.deadline = deadline_;
    return DemoRun(console, *file, std::move(options)).run(*directory.value());
  }

 private:
  std::string file_ = "/var/lib/dpkg/status";
  std::uint64_t messages_ = 20'000;
  std::uint64_t producers_ = 4;
  std::optional<std::uint64_t> rate_;
  std::string victim_;
  std::chrono::milliseconds deadline_{std::chrono::seconds(180)};
  bool keep_ = false;
};

}  // namespace

}  // namespace segue::demo

int main(int argc, char** argv) {
  // `signals` must be created before any thread starts, so that all threads inherit its signal
  // mask.
  segue::ShutdownSignals signals;
  segue::cli::Console console(
      {.stop = signals.fd(), .take_signal = [&] { return signals.take(); }});
  const segue::cli::CommandEntry entry{
      "", "send a real file through a cluster while killing its processes, and verify the result",
      segue::demo::kDemoDescription, [] { return std::make_unique<segue::demo::DemoCommand>(); }};
  const std::vector<std::string> arguments(argv + 1, argv + argc);
  return segue::cli::run_entry("segue-demo", entry, arguments, console);
}
