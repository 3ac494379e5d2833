#include "client/cli/connection/every_router_command.h"

#include <fmt/core.h>

#include <algorithm>
#include <future>
#include <utility>

#include "client/cli/terminal/exit_codes.h"
#include "client/operator_calls.h"
#include "common/base/utf8.h"

namespace segue::cli {

void EveryRouterCommand::declare(OptionTable& options) {
  declare_options(options);
  session_options_.declare(options);
}

int EveryRouterCommand::run(Console& console) {
  int exit_code = kExitOk;
  client::ConnectionOptions options;
  const std::optional<Endpoint> endpoint = session_options_.address(console, options, exit_code);
  if (!endpoint) return exit_code;
  session_options_.identify(options);
  // Connect in parallel, so that the timeouts of unreachable routers do not add up.
  std::vector<std::future<client::Result<client::Connection>>> attempts;
  for (const std::string& address : endpoint->routers) {
    options.routers = {address};
    attempts.push_back(
        std::async(std::launch::async, [options] { return client::Connection::open(options); }));
  }
  std::vector<Router> routers;
  for (std::size_t i = 0; i < attempts.size(); ++i) {
    client::Result<client::Connection> connection = attempts[i].get();
    const auto server = connection ? connection->server() : std::nullopt;
    if (!server) {
      const client::Error lost{client::ErrorCode::kDisconnected, {}, "the connection was lost"};
      exit_code = report(console, "connect to " + endpoint->routers[i],
                         connection ? lost : connection.error());
    } else if (std::ranges::count(routers, server->router_id, &Router::id) == 0) {
      routers.push_back({server->router_id, server->session_id, std::move(connection).value()});
    }
  }
  if (routers.empty()) return exit_code;
  std::ranges::sort(routers, {}, &Router::id);
  return run_with(console, routers, exit_code);
}

void EveryRouterCommand::note_other_routers(Console& console, std::vector<Router>& routers) {
  const auto cluster = cluster_status(routers.front().connection.admin());
  if (!cluster) return;
  for (const v1::RouterDescription& router : cluster->routers()) {
    if (router.down() || std::ranges::count(routers, router.id(), &Router::id) > 0) continue;
    console.note(fmt::format("segue: router {} ({}) is not included; add it with --router",
                             printable(router.id()), printable(router.endpoint())));
  }
}

}  // namespace segue::cli
