#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "client/cli/connection/session.h"

namespace segue::cli {

/// Base class of commands that connect to each configured router, because a router knows only its
/// own sessions. Unreachable routers are reported, and the command continues with the others.
class EveryRouterCommand : public Command {
 public:
  void declare(OptionTable& options) final;
  int run(Console& console) final;

 protected:
  struct Router {
    std::string id;
    std::uint64_t own_session = 0;
    client::Connection connection;
  };

  virtual void declare_options(OptionTable& options) = 0;
  /// Runs the command on at least one router. `routers` is ordered by id. `connect_code` is the
  /// exit code of a failed connection, or kExitOk if every configured router answered.
  virtual int run_with(Console& console, std::vector<Router>& routers, int connect_code) = 0;
  /// Prints a notice for each router of the cluster that is missing from `routers`.
  static void note_other_routers(Console& console, std::vector<Router>& routers);

 private:
  SessionOptions session_options_;
};

}  // namespace segue::cli
