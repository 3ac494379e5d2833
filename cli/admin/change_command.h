#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "cli/connection/session.h"
#include "client/operator_calls.h"

namespace segue::cli {

/// Base class of the commands that change nodes or move shards. Submits one ClusterChange, prints
/// its plan and optionally waits for it. The cluster does the work, so the command keeps no state.
class ChangeCommand : public SessionCommand {
 public:
  Status check(const OptionTable& options) override;

 protected:
  /// `action` completes the phrase "cannot ..." in error messages.
  explicit ChangeCommand(std::string action) : action_(std::move(action)) {}

  /// Declares --wait, --rate, --cancel and --json.
  void declare_move_options(OptionTable& options, std::string cancel_help);
  /// Fills in `change_`, given the current state of the cluster.
  virtual client::Status prepare(const v1::ClusterStatusOk& cluster) = 0;
  int run_with(Console& console, client::Connection& connection) override;

  v1::ClusterChange change_;
  bool plan_ = false;
  bool wait_ = false;
  bool cancel_ = false;
  /// Makes --wait remove the drained nodes at the end.
  bool remove_drained_ = false;

 private:
  /// Sends `change`. With --wait, retries while a process that the change needs is down.
  client::Result<v1::ClusterChangeOk> submit(Console& console, client::Admin& admin,
                                             const v1::ClusterChange& change);
  /// Polls until the change has ended or `deadline` has passed, and returns an exit code. Outlasts
  /// restarts of any process.
  int follow(Console& console, client::Admin& admin,
             std::chrono::steady_clock::time_point deadline);
  /// Returns true if the line stays in the output. On a terminal, it is erased later.
  bool show_progress(Console& console, const std::string& line);
  int wait_and_finish(Console& console, client::Admin& admin);
  const char* state(int exit_code) const;

  const std::string action_;
  std::optional<std::uint64_t> rate_;
  std::vector<v1::PlannedMove> moves_;
  std::chrono::steady_clock::time_point next_note_;
};

}  // namespace segue::cli
