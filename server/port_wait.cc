#include "server/port_wait.h"

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <cstdio>
#include <fstream>

#include "common/config/config.h"
#include "node/base/exit_codes.h"

namespace segue::server {
namespace {

// Long enough for an earlier Segue process, or another broker that is being stopped, to exit.
constexpr std::chrono::seconds kMaxWait{30};

}  // namespace

PortWait::PortWait(const Clock& clock, Logger& log) : clock_(clock), log_(log) {
  const auto directory = process_environment()("RUNTIME_DIRECTORY");
  if (!directory) return;
  file_ = *directory + "/port-taken-since";
  if (std::int64_t since_ms = 0; std::ifstream(file_) >> since_ms)
    since_ = TimePoint(std::chrono::milliseconds(since_ms));
  std::remove(file_.c_str());
}

int PortWait::exit_code(const Status& reason, int usual_code) {
  const bool is_port_taken =
      usual_code == node::kExitUnavailable && reason.code() == Code::kResourceError;
  if (file_.empty() || !is_port_taken) return usual_code;
  const TimePoint now = clock_.now();
  since_ = std::min(since_, now);
  if (now - since_ < kMaxWait) {
    std::ofstream(file_) << since_.time_since_epoch() / std::chrono::milliseconds(1);
    return usual_code;
  }
  log_.error("startup_hint",
             {{"advice",
               "another program has held this port for 30 s, so the service stays stopped. Find "
               "the program with `sudo ss -ltnp`. Stop it or change the port in cluster.yaml, and "
               "run `sudo systemctl start segue-server`. To keep the program instead, run `sudo "
               "systemctl disable segue-server`, or Segue may take the port at the next boot"}});
  log_.flush();
  return node::kExitPortTaken;
}

}  // namespace segue::server
