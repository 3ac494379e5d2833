#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/process/logging.h"
#include "node/base/memory_budget.h"

namespace segue::node {

class MessageGroups;

/// Divides the memory in which a node tracks message groups among the virtual hosts, by the rule in
/// pool_shares.h.
///
/// A virtual host below its share may overdraw the pool a little. The next tick then takes the
/// excess from those above their shares. Reactor thread only.
class LookaheadPool {
 private:
  struct Host {
    std::uint64_t bytes = 0;
    std::map<QueueId, MessageGroups*> lanes;
  };
  using Hosts = std::map<std::string, Host, std::less<>>;

 public:
  /// One lane's part of the pool, which counts against the node's MemoryBudget too.
  class Account {
   public:
    /// The references must outlive the account.
    Account(LookaheadPool& pool, MemoryBudget& memory, std::string_view vhost, QueueId lane,
            MessageGroups& groups);
    ~Account();
    Account(const Account&) = delete;
    Account& operator=(const Account&) = delete;

    void add(std::uint64_t bytes) {
      host_->second.bytes += bytes;
      pool_.bytes_ += bytes;
      memory_.add(bytes);
    }
    void remove(std::uint64_t bytes) {
      host_->second.bytes -= bytes;
      pool_.bytes_ -= bytes;
      memory_.remove(bytes);
    }
    /// Returns true if the pool is used up, and the virtual host has no claim on more of it.
    bool is_at_share() const { return host_->second.bytes >= pool_.share_ && is_pool_full(); }
    /// Returns true if the lane may take no more now. Below the share, that lasts only until the
    /// other virtual hosts have given back their excess.
    bool is_full() const {
      return is_at_share() || (pool_.bytes_ >= pool_.overdraft_limit_ && is_pool_full());
    }

   private:
    bool is_pool_full() const { return pool_.bytes_ >= memory_.shares().group_bytes(); }

    LookaheadPool& pool_;
    MemoryBudget& memory_;
    const Hosts::iterator host_;
    const QueueId lane_;
  };

  /// Recomputes the shares, and takes back a limited amount of any excess. Call about every 100 ms.
  void on_tick(std::uint64_t capacity, TimePoint now, Logger& log);

 private:
  /// Returns false if it has run out of time.
  bool take_back_excess(std::uint64_t capacity);

  Hosts hosts_;
  std::uint64_t bytes_ = 0;
  std::uint64_t share_ = 0;
  std::uint64_t overdraft_limit_ = 0;
  TimePoint next_warning_{};
};

}  // namespace segue::node
