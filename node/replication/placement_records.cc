#include "node/replication/placement_records.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "common/catalog/replica_sets.h"

namespace segue::node {
namespace {

constexpr Duration kRecordReadInterval = std::chrono::seconds(1);
constexpr Duration kRecordRetryDelay = std::chrono::milliseconds(50);
// Far above any real version or epoch, and far enough from overflow.
constexpr std::uint64_t kMaxRecordCounter = 1ull << 62;

}  // namespace

void PlacementRecords::set_store(std::unique_ptr<RecordStore> store) {
  store_ = std::move(store);
  exchanging_ = false;
  refresh();
}

const v1::ReplicaSet* PlacementRecords::find(ShardId shard) const {
  const auto found = known_.find(shard);
  return found != known_.end() && found->second.record.version() > 0 ? &found->second.record
                                                                     : nullptr;
}

bool PlacementRecords::is_valid(const v1::ReplicaSet& record) const {
  std::set<std::string> nodes;
  for (const v1::ReplicaSet::Replica& replica : record.replicas()) {
    if (!nodes.insert(replica.node()).second) return false;
  }
  if (std::max(record.version(), record.epoch()) >= kMaxRecordCounter) return false;
  // A later record cannot return to an earlier epoch, or give an epoch a second leader.
  const v1::ReplicaSet* known = find(shard_of(record));
  if (known != nullptr && record.version() > known->version() &&
      (record.epoch() < known->epoch() ||
       (record.epoch() == known->epoch() && record.leader() != known->leader()))) {
    return false;
  }
  return record.shard() < shard_count_ && record.epoch() > 0 && record.min_in_sync() > 0 &&
         is_in_sync(record, record.leader()) && (history_ == 0 || record.history() == history_);
}

void PlacementRecords::learn(const v1::ReplicaSet& record) {
  const v1::ReplicaSet* current = find(shard_of(record));
  if (record.version() <= (current != nullptr ? current->version() : 0) || !is_valid(record))
    return;
  if (current == nullptr) ++count_;
  Known& known = known_[shard_of(record)];
  known.record = record;
  known.swap.reset();
  changed_.insert(shard_of(record));
}

bool PlacementRecords::can_swap(ShardId shard) const {
  return is_reachable() && !frozen_.contains(shard) && !is_swapping(shard);
}

bool PlacementRecords::is_swapping(ShardId shard) const {
  const auto found = known_.find(shard);
  return found != known_.end() && found->second.swap.has_value();
}

std::uint64_t PlacementRecords::swap(v1::ReplicaSet next) {
  const ShardId shard = shard_of(next);
  SEGUE_CHECK(can_swap(shard));
  const v1::ReplicaSet* current = find(shard);
  if (current != nullptr) next.set_version(current->version() + 1);
  next.set_token(random_.next_u64() | 1);
  known_[shard].swap = RecordSwap{shard, current != nullptr ? current->SerializeAsString() : "",
                                  next.SerializeAsString()};
  refresh();
  return next.token();
}

void PlacementRecords::restore(const v1::ReplicaSet& record) {
  if (!is_valid(record)) return;
  learn(record);
  const ShardId shard = shard_of(record);
  const auto stored = stored_.find(shard);
  const std::string expected = stored != stored_.end() ? stored->second : "";
  v1::ReplicaSet old;
  if (old.ParseFromString(expected) && old.version() >= record.version()) return;
  restores_[shard] = {shard, expected, record.SerializeAsString()};
  refresh();
}

void PlacementRecords::step() {
  if (exchanging_) {
    std::optional<Result<StoredRecords>> result = store_->take_result();
    if (!result) return;
    exchanging_ = false;
    on_result(std::move(*result));
  }
  if (clock_.now() >= next_exchange_) start_exchange();
}

void PlacementRecords::start_exchange() {
  std::vector<RecordSwap> swaps;
  for (auto& [shard, known] : known_) {
    known.version_before_read = known.record.version();
    if (known.swap && !frozen_.contains(shard) && !restores_.contains(shard)) {
      swaps.push_back(*known.swap);
    }
  }
  for (auto& [shard, swap] : std::exchange(restores_, {})) swaps.push_back(std::move(swap));
  exchanging_ = true;
  next_exchange_ = clock_.now() + kRecordReadInterval;
  store_->exchange(std::move(swaps));
}

void PlacementRecords::on_result(Result<StoredRecords> result) {
  if (result && !failure_.is_ok()) log_.info("etcd_reachable");
  if (!result && failure_.is_ok()) log_.warn("etcd_unreachable", {{"reason", result.status()}});
  tried_ = true;
  failure_ = result.status();
  if (!result) {
    next_exchange_ = clock_.now() + kRecordRetryDelay;
    return;
  }
  read_ = true;
  stored_ = std::move(result).value();
  const bool was_frozen = !frozen_.empty();
  frozen_.clear();
  for (std::uint32_t number = 0; number < shard_count_; ++number) {
    const ShardId shard(static_cast<std::uint16_t>(number));
    if (std::string reason = read_stored(shard); !reason.empty())
      frozen_[shard] = std::move(reason);
  }
  if (!was_frozen && !frozen_.empty()) log_.error("placement_frozen", {{"reason", problem()}});
  if (was_frozen && frozen_.empty()) log_.info("placement_recovered");
}

std::string PlacementRecords::read_stored(ShardId shard) {
  const auto stored = stored_.find(shard);
  const auto known = known_.find(shard);
  v1::ReplicaSet record;
  if (stored != stored_.end() &&
      !(record.ParseFromString(stored->second) && is_valid(record) && shard_of(record) == shard)) {
    return fmt::format(
        "etcd has a record of shard {} that is invalid or belongs to another cluster of the same "
        "name; delete that key and run `segue cluster recover`, or set another "
        "replication.etcd.prefix",
        shard.value);
  }
  // A record that arrived from another node during the read may be newer than the answer. Compare
  // with the version from before the read, or a healthy etcd would seem to have lost changes.
  const bool lost =
      known != known_.end() && (record.version() < known->second.version_before_read ||
                                (record.version() == known->second.record.version() &&
                                 record.token() != known->second.record.token()));
  if (!lost) {
    learn(record);
    return {};
  }
  return fmt::format(
      "etcd has lost changes: it has {} of shard {}, but this node knows version {}. There is no "
      "failover until you run `segue cluster recover`",
      record.version() == 0 ? "no record" : fmt::format("version {}", record.version()),
      shard.value, known->second.record.version());
}

std::string PlacementRecords::problem() const {
  if (!failure_.is_ok()) return failure_.message();
  return frozen_.empty() ? std::string() : frozen_.begin()->second;
}

}  // namespace segue::node
