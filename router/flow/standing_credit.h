#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "common/base/loop_time.h"
#include "router/flow/memory_pool.h"
#include "router/nodes/node_table.h"

namespace segue::router {

/// Gives each node credit ahead of use, for each virtual host that has deliveries there. A steady
/// flow then needs no round trip. Busy nodes get more than idle ones, and the credit shrinks as
/// sessions fill the pool. Not thread-safe.
class StandingCredit {
 public:
  /// `last_grant` is the counter from which all grants take their ids. The references must outlive
  /// this object.
  StandingCredit(MemoryPool& pool, std::uint64_t& last_grant, const LoopTime& time)
      : pool_(pool), last_grant_(last_grant), time_(time) {}

  /// Makes sure that the node has credit for the virtual host, if the pool allows. `missed_bytes`
  /// is the size of a delivery for which the credit has not been enough, or 0.
  void provide(Node& node, const std::string& vhost, std::uint64_t missed_bytes);
  /// Takes the memory for credit that the node has spent or returned. The result is empty if the
  /// node has no such credit.
  Reservation take_spent(const Node& node, std::uint64_t grant, std::uint64_t bytes);
  Reservation take_returned(const Node& node, std::uint64_t grant, std::uint64_t bytes);
  void on_node_down(const Node& node);
  /// Recalls the credit that nodes no longer need. Call once per second.
  void review();
  /// Returns the credit of all nodes.
  std::uint64_t bytes() const { return bytes_; }

 private:
  struct Account {
    Node* node;
    std::string vhost;
    Reservation credit;
    TimePoint used_at;
    std::uint64_t session_cap = 0;   // as last sent
    std::uint64_t unearned_cap = 0;  // as last sent
    std::uint64_t refill_below = 0;  // spending down to this credit calls top_up()
    /// The bytes that the node has needed since the last review(), and in the period before.
    std::uint64_t recent_bytes = 0;
    std::uint64_t earlier_bytes = 0;
  };

  /// Returns how much of the pool the account could have, including its present credit.
  std::uint64_t available_to(const Account& account) const;
  /// Returns the credit that the account should have.
  std::uint64_t target_of(const Account& account) const;
  void top_up(std::uint64_t grant, Account& account);
  /// Returns null unless the node has at least `bytes` of this grant.
  Account* find(const Node& node, std::uint64_t grant, std::uint64_t bytes);

  MemoryPool& pool_;
  std::uint64_t& last_grant_;
  const LoopTime& time_;
  std::map<std::uint64_t, Account> accounts_;                            // by grant
  std::map<std::pair<std::string, std::string>, std::uint64_t> grants_;  // by node and vhost
  std::uint64_t bytes_ = 0;
};

}  // namespace segue::router
