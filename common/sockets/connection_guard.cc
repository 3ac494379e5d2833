#include "common/sockets/connection_guard.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <iterator>
#include <map>
#include <tuple>
#include <utility>

#include "common/text/ip_address.h"

namespace segue {
namespace {

// An upper bound on the bytes that framing and encryption add to a message of two frames.
constexpr std::uint64_t kFramingBytes = std::uint64_t{2} * (9 + 33);
// When there are too many connections, those younger than this may finish their login. Otherwise a
// burst of reconnecting clients would keep evicting each other.
constexpr Duration kLoginGracePeriod = std::chrono::seconds(1);
// A logged-in connection with less unread input is never evicted.
constexpr std::uint64_t kNegligibleInputBytes = 2 << 10;
// Each message of this size makes the next check due at once.
constexpr std::uint64_t kLargeMessageBytes = 32 << 10;

constexpr std::string_view kTooMuchBeforeLogin = "the peer sent too much data before logging in";
constexpr std::string_view kInputExceedsMemory =
    "unread input from clients does not fit in memory_limit";

std::size_t excess(std::size_t count, std::size_t limit) {
  return count - std::min(count, limit);
}

/// A connection that has not logged in.
struct Candidate {
  bool awaits_handshake;
  TimePoint since;
  ConnectionGuard::Id id;
  std::string_view network;
  std::size_t rank = 0;
};

/// Selects `count` connections to close, each from the address that has the most.
///
/// The half that is furthest along is spared, so that slow clients finish however many others
/// arrive. Of the rest, the oldest goes if it has had its grace period, and otherwise the newest.
/// A quick client then gets in even beside idle connections from its own address.
std::vector<ConnectionGuard::Id> choose_victims(std::vector<Candidate> line, std::size_t count,
                                                TimePoint now) {
  std::ranges::sort(line, {}, [](const Candidate& one) {
    return std::tuple(one.awaits_handshake, one.since, one.id);
  });
  const auto has_had_time = [&](const Candidate& one) {
    return now - one.since >= kLoginGracePeriod;
  };
  const auto spared_end = line.begin() + static_cast<std::ptrdiff_t>(line.size() / 2);
  const auto young = std::stable_partition(spared_end, line.end(), has_had_time);
  std::vector<Candidate> order(spared_end, young);
  order.insert(order.end(), line.rbegin(), std::make_reverse_iterator(young));
  order.insert(order.end(), std::make_reverse_iterator(spared_end), line.rend());

  // A connection ranks by the number that its address has left when it is the next to go.
  std::unordered_map<std::string_view, std::size_t> left;
  for (const Candidate& one : order) ++left[one.network];
  for (Candidate& one : order) one.rank = left[one.network]--;
  std::ranges::stable_sort(order, std::greater(), &Candidate::rank);
  std::vector<ConnectionGuard::Id> victims;
  for (std::size_t i = 0; i < count; ++i) victims.push_back(order[i].id);
  return victims;
}

}  // namespace

void ConnectionGuard::add(Id id, const std::string& address, TimePoint now,
                          std::uint32_t listener) {
  connections_[id].listener = listener;
  set_address(id, address);
  pending_[id] = {now, now + limits_.login_timeout};
}

void ConnectionGuard::enter(Id id, Stage stage, TimePoint now) {
  const auto found = pending_.find(id);
  if (found == pending_.end()) return;
  found->second.stage = stage;
  found->second.deadline =
      now + (stage == Stage::kLogin ? limits_.login_timeout : kHandshakeTimeout);
}

void ConnectionGuard::remove(Id id) {
  connections_.erase(id);
  pending_.erase(id);
}

void ConnectionGuard::set_address(Id id, const std::string& address) {
  const auto found = connections_.find(id);
  if (found != connections_.end()) found->second.network = host_network(address);
}

void ConnectionGuard::on_message(Id id, std::uint64_t bytes) {
  const auto found = connections_.find(id);
  if (found == connections_.end()) return;
  Connection& connection = found->second;
  connection.read_bytes += bytes + kFramingBytes;
  // A local client can send tens of megabytes within kCheckInterval.
  if (bytes >= kLargeMessageBytes) next_check_ = {};
  if (connection.has_logged_in) return;
  if (++connection.messages > kMaxPendingMessages || connection.read_bytes > kMaxPendingBytes) {
    evict(id, kTooMuchBeforeLogin);
  }
}

bool ConnectionGuard::log_in(Id id) {
  return pending_.erase(id) > 0 && !std::exchange(connections_.at(id).has_logged_in, true);
}

void ConnectionGuard::log_out(Id id, TimePoint now) {
  if (connections_.contains(id))
    pending_.try_emplace(id, Pending{now, now + limits_.login_timeout});
}

void ConnectionGuard::extend_login(Id id, Duration extra) {
  const auto found = pending_.find(id);
  if (found == pending_.end() || std::exchange(connections_.at(id).extended, true)) return;
  found->second.deadline += extra;
}

void ConnectionGuard::renew_login(Id id, TimePoint now) {
  const auto found = pending_.find(id);
  if (found == pending_.end()) return;
  found->second.deadline = std::max(found->second.deadline, now + limits_.login_timeout);
}

void ConnectionGuard::check(TimePoint now) {
  const bool due = now >= next_check_;
  if (due || connections_.size() > limits_.max_connections) limit_connections(now);
  if (!due) return;
  next_check_ = now + kCheckInterval;
  const std::uint64_t resident = host_.resident_bytes();
  if (pending_scan_.take(now, resident)) check_pending(now);
  if (limits_.memory_limit == 0) return;
  memory_is_tight_ = resident > limits_.memory_limit / 2;
  const auto growth = input_scan_.take(now, resident);
  // Input that has not made the process grow is harmless, so leave idle connections alone.
  if (growth && (*growth > 0 || memory_is_tight_)) check_input(resident, *growth);
}

std::optional<std::uint64_t> ConnectionGuard::ScanSchedule::take(TimePoint now,
                                                                 std::uint64_t resident) {
  lowest_resident = std::min(lowest_resident, resident);
  if (resident - lowest_resident < growth_bytes && now < next) return std::nullopt;
  next = now + interval;
  return resident - std::exchange(lowest_resident, resident);
}

// Evicts from the listener with the most pending connections, so that a flood there does not lock
// out the others.
void ConnectionGuard::limit_connections(TimePoint now) {
  const std::size_t over_files = excess(connections_.size(), limits_.max_connections);
  const std::size_t total = std::max(std::min(over_files, pending_.size()),
                                     excess(pending_.size(), kMaxPendingConnections));
  if (total == 0) return;
  const std::string reason =
      over_files > 0
          ? fmt::format("the limit on open files allows only {} connections; raise it (ulimit -n)",
                        limits_.max_connections)
          : "too many connections are waiting to log in";

  std::map<std::uint32_t, std::vector<Candidate>> by_listener;
  for (const auto& [id, pending] : pending_) {
    const Connection& connection = connections_.at(id);
    by_listener[connection.listener].push_back(
        {pending.stage == Stage::kAwaitingHandshake, pending.since, id, connection.network});
  }
  std::map<std::uint32_t, std::size_t> surplus;  // by listener
  for (std::size_t i = 0; i < total; ++i) {
    const auto kept = [&](const auto& line) { return line.second.size() - surplus[line.first]; };
    ++surplus[std::ranges::max_element(by_listener, {}, kept)->first];
  }
  for (const auto& [listener, count] : surplus) {
    for (const Id id : choose_victims(std::move(by_listener[listener]), count, now))
      evict(id, reason);
  }
}

void ConnectionGuard::check_pending(TimePoint now) {
  std::vector<Usage> usage;
  std::uint64_t total = 0;
  for (auto next = pending_.begin(); next != pending_.end();) {
    const auto [id, pending] = *next++;
    // A peer whose session has just ended may still have publishes in transit.
    const bool has_logged_in = connections_.at(id).has_logged_in;
    const std::uint64_t bytes = has_logged_in ? 0 : host_.arrived_bytes(id);
    if (now >= pending.deadline) {
      evict(id, has_logged_in ? "the peer stayed connected after its session ended"
                : pending.stage == Stage::kLogin ? "the peer did not log in within timeouts.login"
                                                 : "the TLS handshake did not finish within 30 s");
    } else if (bytes > kMaxPendingBytes) {
      evict(id, kTooMuchBeforeLogin);
    } else {
      usage.push_back({bytes, id});
      total += bytes;
    }
  }
  if (total <= kMaxTotalPendingBytes) return;
  evict_largest(std::move(usage), total - kMaxTotalPendingBytes, kTooMuchBeforeLogin);
}

void ConnectionGuard::check_input(std::uint64_t resident, std::uint64_t growth) {
  const std::uint64_t budget = limits_.memory_limit / 2;
  std::vector<Usage> usage;
  std::uint64_t total = 0;
  for (auto next = connections_.begin(); next != connections_.end();) {
    auto& [id, connection] = *next++;
    if (!connection.has_logged_in) continue;
    const std::uint64_t arrived = host_.arrived_bytes(id);
    // Keep the overestimate of the framing from accumulating.
    connection.read_bytes = std::min(connection.read_bytes, arrived);
    const std::uint64_t unread = arrived - connection.read_bytes;
    if (unread > limits_.max_input_bytes) {
      evict(id, "the peer sent more data than the protocol allows at once");
    } else if (unread >= kNegligibleInputBytes) {
      usage.push_back({unread, id});
      total += unread;
    }
  }
  // ZeroMQ keeps reading until the next check, and until an eviction takes effect. So leave room
  // for twice as much input as has piled up since the previous scan.
  const std::uint64_t margin = std::max(limits_.memory_limit / 16, 2 * std::min(growth, total));
  if (resident + margin > limits_.memory_limit) {
    // Byte counts alone are not enough: ZeroMQ uses 64 bytes to store an empty frame of 2 bytes.
    evict_largest(std::move(usage), growth, kInputExceedsMemory);
  } else if (total > budget) {
    // Spare the connection that is furthest along, so that some large message always completes.
    usage.erase(std::max_element(usage.begin(), usage.end()));
    evict_largest(std::move(usage), total - budget, kInputExceedsMemory);
  }
}

void ConnectionGuard::evict_largest(std::vector<Usage> usage, std::uint64_t bytes,
                                    std::string_view reason) {
  std::sort(usage.begin(), usage.end());
  for (std::uint64_t freed = 0; freed < bytes && !usage.empty(); usage.pop_back()) {
    freed += usage.back().bytes;
    evict(usage.back().id, reason);
  }
}

void ConnectionGuard::evict(Id id, std::string_view reason) {
  remove(id);
  host_.evict(id, reason);
}

}  // namespace segue
