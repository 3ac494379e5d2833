#include "cli/admin/client_balance.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <random>
#include <set>
#include <vector>

#include "cli/admin/client_plan.h"
#include "cli/connection/listings.h"
#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/base/utf8.h"
#include "common/monitoring/cluster_health.h"
#include "common/text/number_format.h"

namespace segue::cli {

namespace {

constexpr int kMaxBalanceRounds = 8;
// Slightly more than the default of timeouts.shutdown, after which a busy client stays.
constexpr std::chrono::seconds kMaxDepartureTime{11};
constexpr int kDeparturePollMs = 200;
// Leaves a client that has closed its session the time to open the next one, and its new router the
// time to measure its messages.
constexpr int kArrivalMs = 1500;
constexpr std::size_t kMaxSessionsPerRequest = 1000;
// Listing more sessions would delay a health check.
constexpr std::uint64_t kMaxSessionsForHint = 5000;

client::Result<v1::ClusterStatusOk> status_of_all_routers(client::Admin& admin) {
  v1::Request request;
  request.mutable_cluster_status()->set_all_routers(true);
  const auto reply = call(admin, request);
  if (!reply) return reply.error();
  return reply->cluster_status_ok();
}

std::uint64_t own_session(client::Connection& connection) {
  return connection.server().value_or(client::ServerInfo()).session_id;
}

/// Returns the sessions that should reconnect, except those in `excluded`.
client::Result<std::vector<std::uint64_t>> choose_sessions(
    client::Connection& connection, const v1::ClusterStatusOk& cluster,
    const std::set<std::uint64_t>& excluded) {
  if (!has_crowded_router(cluster)) return std::vector<std::uint64_t>();
  auto sessions = list_all<v1::SessionDescription>(connection, each_session, v1::ListSessions());
  if (!sessions) return sessions.error();
  std::erase_if(*sessions, [&](const auto& session) { return excluded.contains(session.id()); });
  // Choose among equals at random, because clients with the same history tend to have the same next
  // router.
  std::ranges::shuffle(*sessions, std::mt19937_64(SystemRandom().next_u64()));
  return clients_to_move(cluster, *sessions);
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
    if (router.down()) continue;
    counts.push_back(fmt::format("{} has {}", printable(router.id()), grouped(router.sessions())));
    const auto rate = static_cast<std::uint64_t>(router.message_rate());
    if (rate > 0) counts.back() += fmt::format(" with {}/s", counted(rate, "message"));
  }
  return fmt::to_string(fmt::join(counts, ", "));
}

}  // namespace

std::string client_balance_hint(client::Connection& connection,
                                const v1::ClusterStatusOk& cluster) {
  if (!healthy(cluster) || !has_crowded_router(cluster)) return {};
  std::uint64_t sessions = 0;
  for (const v1::RouterDescription& router : cluster.routers()) sessions += router.sessions();
  const char* const vague_hint =
      "\nThe clients are uneven. `segue rebalance --dry-run` shows whether a move helps.\n";
  if (sessions > kMaxSessionsForHint) return vague_hint;
  const auto chosen = choose_sessions(connection, cluster, {own_session(connection)});
  if (!chosen) return vague_hint;
  if (chosen->empty()) return {};
  return fmt::format(
      "\nThe clients are uneven. Run `segue rebalance --apply` to move {} to other routers.\n",
      counted(chosen->size(), "native client"));
}

client::Status balance_clients(Console& console, client::Connection& connection, bool dry_run) {
  // Never ask this command's own session, or a session that has stayed after an earlier request.
  std::set<std::uint64_t> excluded = {own_session(connection)};
  for (int round = 0;; ++round) {
    const auto cluster = status_of_all_routers(connection.admin());
    if (!cluster) return cluster.error();
    auto chosen = choose_sessions(connection, *cluster, excluded);
    if (!chosen) return chosen.error();
    if (chosen->empty() && round == 0) return {};
    if (chosen->empty() || round == kMaxBalanceRounds || console.stop_requested()) {
      console.note(fmt::format("Clients: {}.{}", session_counts(*cluster),
                               has_crowded_router(*cluster)
                                   ? " The other clients are busy with jobs, do not know the "
                                     "addresses of the other routers, or would overload them."
                                   : ""));
      return {};
    }
    chosen->resize(std::min(chosen->size(), kMaxSessionsPerRequest));
    console.note(fmt::format("Clients: {}. {} {} to reconnect.", session_counts(*cluster),
                             dry_run ? "Would ask" : "Asking",
                             counted(chosen->size(), "native client")));
    if (dry_run) return {};
    excluded.insert(chosen->begin(), chosen->end());
    if (client::Status asked = move_sessions(console, connection, *chosen); !asked) return asked;
  }
}

}  // namespace segue::cli
