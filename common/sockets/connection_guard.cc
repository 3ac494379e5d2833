#include "common/sockets/connection_guard.h"

#include <fmt/core.h>

#include <algorithm>
#include <deque>
#include <utility>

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

}  // namespace

void ConnectionGuard::add(Id id, std::string address, TimePoint now) {
  connections_[id].address = std::move(address);
  pending_[id] = {now, now + limits_.login_timeout};
}

void ConnectionGuard::remove(Id id) {
  connections_.erase(id);
  pending_.erase(id);
}

void ConnectionGuard::set_address(Id id, std::string address) {
  const auto found = connections_.find(id);
  if (found != connections_.end()) found->second.address = std::move(address);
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

// Evicts from the address with the most pending connections, so that a flood from one address does
// not lock out the others.
void ConnectionGuard::limit_connections(TimePoint now) {
  const auto over_file_limit = [&] { return connections_.size() > limits_.max_connections; };
  const auto too_many = [&] {
    return pending_.size() > (over_file_limit() ? 0 : kMaxPendingConnections);
  };
  if (!too_many()) return;
  const std::string reason =
      over_file_limit()
          ? fmt::format("the limit on open files allows only {} connections; raise it (ulimit -n)",
                        limits_.max_connections)
          : "too many connections are waiting to log in";

  using Group = std::deque<std::pair<TimePoint, Id>>;  // oldest first
  std::unordered_map<std::string, Group> by_address;
  for (const auto& [id, pending] : pending_) {
    by_address[connections_.at(id).address].emplace_back(pending.since, id);
  }
  for (auto& [address, group] : by_address) std::sort(group.begin(), group.end());
  while (too_many()) {
    const auto busiest =
        std::max_element(by_address.begin(), by_address.end(), [](const auto& a, const auto& b) {
          if (a.second.size() != b.second.size()) return a.second.size() < b.second.size();
          return a.second.front() > b.second.front();
        });
    Group& group = busiest->second;
    const bool oldest_had_time = now - group.front().first >= kLoginGracePeriod;
    const auto victim = oldest_had_time ? group.begin() : group.end() - 1;
    evict(victim->second, reason);
    group.erase(victim);
    if (group.empty()) by_address.erase(busiest);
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
                              : "the peer did not log in within timeouts.login");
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
