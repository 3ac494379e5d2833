#pragma once

// The rule by which virtual hosts share a node's memory for lookahead and for deduplication
// windows. It is max-min fairness, first among the virtual hosts, and then among the queues of
// each.

#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

namespace segue::node {

/// Returns the most that one holder may keep of a pool, given what each holds. That is an equal
/// part of `capacity`, plus a part of what the smaller holders leave of theirs. If everything fits,
/// it is the size to which the largest holder could grow.
std::uint64_t fair_share(std::vector<std::uint64_t> held, std::uint64_t capacity);

/// The part of a pool that one queue or lane holds.
struct PoolHolding {
  std::string_view vhost;
  std::uint64_t bytes = 0;
};

/// Returns how many bytes each holding must give back, so that all fit into `capacity`. A virtual
/// host within its fair_share() gives nothing. In any other, the largest holdings give first.
std::vector<std::uint64_t> excess_over_shares(std::span<const PoolHolding> holdings,
                                              std::uint64_t capacity);

}  // namespace segue::node
