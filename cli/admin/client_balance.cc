#include "cli/admin/client_balance.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <random>
#include <set>
#include <vector>

#include "cli/connection/listings.h"
#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/base/utf8.h"
#include "common/text/number_format.h"

namespace segue::cli {

namespace {

constexpr int kMaxBalanceRounds = 8;
// Slightly more than the default of timeouts.shutdown, after which a busy client stays.
constexpr std::chrono::seconds kMaxDepartureTime{11};
constexpr int kDeparturePollMs = 200;
// Leaves a client that has closed its session the time to open the next one.
constexpr int kArrivalMs = 500;
constexpr std::size_t kMaxSessionsPerRequest = 1000;

using Sessions = std::vector<v1::SessionDescription>;

client::Result<v1::ClusterStatusOk> status_of_all_routers(client::Admin& admin) {
  v1::Request request;
  request.mutable_cluster_status()->set_all_routers(true);
  const auto reply = call(admin, request);
  if (!reply) return reply.error();
  return reply->cluster_status_ok();
}

/// Chooses the sessions that make up `surplus`, except those in `excluded`. Chooses at random,
/// because clients with the same history tend to have the same next router.
std::vector<std::uint64_t> choose_sessions(Sessions sessions,
                                           std::map<std::string, std::uint32_t> surplus,
                                           const std::set<std::uint64_t>& excluded) {
  std::ranges::shuffle(sessions, std::mt19937_64(SystemRandom().next_u64()));
  std::vector<std::uint64_t> chosen;
  for (const v1::SessionDescription& session : sessions) {
    if (!session.movable() || excluded.contains(session.id()) || surplus[session.router()] == 0)
      continue;
    --surplus[session.router()];
    chosen.push_back(session.id());
    if (chosen.size() == kMaxSessionsPerRequest) break;
  }
  return chosen;
}

/// Asks the sessions to reconnect. Waits until they have left, or until the timeout.
client::Status move_sessions(Console& console, client::Connection& connection,
                             const std::vector<std::uint64_t>& ids) {
  v1::ListSessions asked;
  for (const std::uint64_t id : ids) {
    v1::Request request;
    request.mutable_close_session()->set_session(id);
    request.mutable_close_session()->set_reason("the clients are being spread over the routers");
    request.mutable_close_session()->set_reconnect(true);
    const auto reply = call(connection.admin(), request);
    if (reply) asked.add_ids(id);
    // A session may have ended or changed since it was listed.
    if (!reply && reply.error().code != client::ErrorCode::kNotFound &&
        reply.error().code != client::ErrorCode::kPreconditionFailed)
      return reply.error();
  }
  auto remaining = static_cast<std::size_t>(asked.ids_size());
  const TimePoint deadline = SystemClock().now() + kMaxDepartureTime;
  while (remaining > 0 && SystemClock().now() < deadline && !console.stop_requested()) {
    console.wait_readable(-1, kDeparturePollMs);
    const auto open = list_all<v1::SessionDescription>(connection, each_session, asked);
    if (!open) return open.error();
    remaining = open->size();
  }
  console.wait_readable(-1, kArrivalMs);
  return {};
}

std::string session_counts(const v1::ClusterStatusOk& cluster) {
  std::vector<std::string> counts;
  for (const v1::RouterDescription& router : cluster.routers()) {
    if (!router.down())
      counts.push_back(
          fmt::format("{} has {}", printable(router.id()), grouped(router.sessions())));
  }
  return fmt::to_string(fmt::join(counts, ", "));
}

}  // namespace

std::map<std::string, std::uint32_t> surplus_sessions(const v1::ClusterStatusOk& cluster) {
  // The statistics of a router that has not answered have no process id.
  std::vector<const v1::RouterDescription*> routers;
  std::uint64_t total = 0;
  for (const v1::RouterDescription& router : cluster.routers()) {
    if (router.down() || router.pid() == 0) continue;
    routers.push_back(&router);
    total += router.sessions();
  }
  std::map<std::string, std::uint32_t> surplus;
  for (const v1::RouterDescription* router : routers) {
    const auto mean = static_cast<std::uint32_t>((total + routers.size() - 1) / routers.size());
    // Moving a few clients is not worth their reconnects. One of them is this command.
    if (router->sessions() <= mean + std::max(2u, mean / 8)) continue;
    const std::uint32_t movable =
        router->movable_sessions() -
        std::min<std::uint32_t>(router->movable_sessions(), router->self());
    if (movable > 0) surplus[router->id()] = std::min(router->sessions() - mean, movable);
  }
  return surplus;
}

client::Status balance_clients(Console& console, client::Connection& connection, bool dry_run) {
  // Never ask this command's own session, or a session that has stayed after an earlier request.
  std::set<std::uint64_t> excluded = {
      connection.server().value_or(client::ServerInfo()).session_id};
  for (int round = 0;; ++round) {
    const auto cluster = status_of_all_routers(connection.admin());
    if (!cluster) return cluster.error();
    const auto surplus = surplus_sessions(*cluster);
    std::vector<std::uint64_t> chosen;
    if (!surplus.empty() && round < kMaxBalanceRounds && !console.stop_requested()) {
      auto sessions =
          list_all<v1::SessionDescription>(connection, each_session, v1::ListSessions());
      if (!sessions) return sessions.error();
      chosen = choose_sessions(*std::move(sessions), surplus, excluded);
    }
    if (chosen.empty() && round == 0) return {};
    if (chosen.empty()) {
      console.note(fmt::format("Clients: {}.{}", session_counts(*cluster),
                               surplus.empty()
                                   ? ""
                                   : " The surplus clients are busy, or do not know the "
                                     "addresses of the other routers."));
      return {};
    }
    console.note(fmt::format("Clients: {}. {} {} to reconnect.", session_counts(*cluster),
                             dry_run ? "Would ask" : "Asking",
                             counted(chosen.size(), "native client")));
    if (dry_run) return {};
    excluded.insert(chosen.begin(), chosen.end());
    if (client::Status asked = move_sessions(console, connection, chosen); !asked) return asked;
  }
}

}  // namespace segue::cli
