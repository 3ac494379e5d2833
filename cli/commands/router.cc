#include <fmt/format.h>

#include <string>

#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/terminal/exit_codes.h"
#include "client/operator_calls.h"
#include "common/base/utf8.h"
#include "common/config/config_values.h"

namespace segue::cli {

namespace {

class RouterRemove final : public SessionCommand {
 protected:
  void declare_options(OptionTable& options) override {
    options.positional(id_, {"ID", "the router's id, as `segue status` shows it"});
  }

  Status check(const OptionTable& /*options*/) override { return check_id(id_); }

  int run_with(Console& console, client::Connection& connection) override {
    v1::ClusterChange change;
    change.set_remove_router(id_);
    const auto removed = client::change_cluster(connection.admin(), change);
    if (!removed) return report(console, "remove the router", removed.error());
    console.write(fmt::format("removed router {} and its exclusive queues\n", printable(id_)));
    return kExitOk;
  }

 private:
  std::string id_;
};

}  // namespace

CommandEntry router_remove_command() {
  return {"router remove", "declare that an unreachable router is gone",
          "Deletes the exclusive queues of the router's clients, and stops waiting for it. Use it "
          "when a router will not return, for example because its machine is lost. A router that "
          "is connected to a node is refused. If the router does return, it joins again.\n\n"
          "Example:\n"
          "  segue router remove r2\n",
          make_command<RouterRemove>};
}

}  // namespace segue::cli
