#include "node/base/pool_shares.h"

#include <algorithm>
#include <map>
#include <utility>

namespace segue::node {

std::uint64_t fair_share(std::vector<std::uint64_t> held, std::uint64_t capacity) {
  std::ranges::sort(held);
  for (std::size_t i = 0; i + 1 < held.size(); ++i) {
    // Round up, so that a pool stays full after its holders have shrunk to their shares. Otherwise
    // they would grow and shrink in turn forever.
    const std::uint64_t holders = held.size() - i;
    const std::uint64_t equal_part = (capacity + holders - 1) / holders;
    if (held[i] >= equal_part) return equal_part;
    capacity -= held[i];
  }
  return capacity;
}

std::vector<std::uint64_t> excess_over_shares(std::span<const PoolHolding> holdings,
                                              std::uint64_t capacity) {
  struct Host {
    std::vector<std::uint64_t> held;
    std::uint64_t total = 0;
    std::uint64_t share_of_each = 0;
  };
  std::map<std::string_view, Host> hosts;
  for (const PoolHolding& holding : holdings) {
    Host& host = hosts[holding.vhost];
    host.held.push_back(holding.bytes);
    host.total += holding.bytes;
  }
  std::vector<std::uint64_t> totals;
  totals.reserve(hosts.size());
  for (const auto& [name, host] : hosts) totals.push_back(host.total);
  const std::uint64_t share = fair_share(std::move(totals), capacity);
  for (auto& [name, host] : hosts) host.share_of_each = fair_share(std::move(host.held), share);
  std::vector<std::uint64_t> excess;
  excess.reserve(holdings.size());
  for (const PoolHolding& holding : holdings)
    excess.push_back(holding.bytes - std::min(holding.bytes, hosts[holding.vhost].share_of_each));
  return excess;
}

}  // namespace segue::node
