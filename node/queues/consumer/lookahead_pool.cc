#include "node/queues/consumer/lookahead_pool.h"

#include <algorithm>
#include <chrono>
#include <utility>
#include <vector>

#include "common/base/check.h"
#include "node/base/pool_shares.h"
#include "node/queues/consumer/message_groups.h"

namespace segue::node {

LookaheadPool::Account::Account(LookaheadPool& pool, MemoryBudget& memory, std::string_view vhost,
                                QueueId lane, MessageGroups& groups)
    : pool_(pool),
      memory_(memory),
      host_(pool.hosts_.try_emplace(std::string(vhost)).first),
      lane_(lane) {
  const bool is_new = host_->second.lanes.try_emplace(lane, &groups).second;
  SEGUE_CHECK(is_new);
}

LookaheadPool::Account::~Account() {
  host_->second.lanes.erase(lane_);
  if (!host_->second.lanes.empty()) return;
  SEGUE_CHECK(host_->second.bytes == 0);
  pool_.hosts_.erase(host_);
}

void LookaheadPool::on_tick(std::uint64_t capacity, TimePoint now, Logger& log) {
  std::vector<std::uint64_t> held;
  held.reserve(hosts_.size());
  for (const auto& [name, host] : hosts_) held.push_back(host.bytes);
  share_ = fair_share(std::move(held), capacity);
  // Messages that are given back must be read again, so tolerate a small excess. A virtual host
  // that is almost alone gives nothing back, because nobody would gain from it.
  const std::uint64_t tolerance = capacity / 32;
  const bool is_contended = bytes_ > capacity + tolerance && share_ + tolerance < capacity;
  // What remains above the capacity cannot be taken back, and must not stop the other virtual
  // hosts.
  if (!is_contended || take_back_excess(capacity))
    overdraft_limit_ = std::max(bytes_, capacity) + capacity / 8;

  if (bytes_ < capacity || now < next_warning_) return;
  next_warning_ = now + std::chrono::minutes(1);
  for (const auto& [name, host] : hosts_) {
    if (host.bytes < share_) continue;
    log.warn("lookahead_full",
             {{"vhost", name},
              {"bytes", host.bytes},
              {"share", share_},
              {"limit", capacity},
              {"advice",
               "its queues with message groups skip fewer waiting messages; settle the messages of "
               "the stuck keys, or raise the node's memory_limit"}});
  }
}

bool LookaheadPool::take_back_excess(std::uint64_t capacity) {
  constexpr std::size_t kMessagesPerTick = 50'000;
  std::vector<PoolHolding> holdings;
  std::vector<MessageGroups*> holders;
  for (const auto& [name, host] : hosts_) {
    for (const auto& [id, groups] : host.lanes) {
      if (groups->bytes() == 0) continue;
      holdings.push_back({name, groups->bytes()});
      holders.push_back(groups);
    }
  }
  const std::vector<std::uint64_t> excess = excess_over_shares(holdings, capacity);
  std::size_t budget = kMessagesPerTick;
  for (std::size_t i = 0; i < holders.size(); ++i) holders[i]->give_back(excess[i], budget);
  return budget > 0;
}

}  // namespace segue::node
