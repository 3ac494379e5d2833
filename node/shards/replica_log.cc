#include "node/shards/replica_log.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <variant>
#include <vector>

#include "common/base/check.h"
#include "common/catalog/replica_sets.h"
#include "node/shards/log/replay_loss_tracking.h"
#include "storage/api/held_log.h"

namespace segue::node {
namespace {

// The memory that an entry takes besides its command and bodies.
constexpr std::size_t kSlotBytes = 512;
constexpr Duration kTailStallLimit = std::chrono::seconds(1);
// The log remembers where this many epochs began. It cannot verify a stale copy that is older.
constexpr std::size_t kMaxEpochStarts = 256;

}  // namespace

// ---- Recovery

void ReplicaLog::restore() {
  base_ = state().position;
  synced_ = committed_ = applied_ = base_.index;
  active_ = base_.index > 0;
  newest_record_ = state().record;
  finish_replay(state_.applied());
  if (storage::HeldLog* held = context_.disk.held_log()) retain_entries(*held);
}

Status ReplicaLog::replay(const storage::ReplayedRecord& record) {
  if (record.index <= state_.applied()) return {};
  finish_replay(record.index);
  // A repair can leave gaps. Mark the copy as damaged, so that it is rebuilt from another replica.
  if (const Status added = add(record.command, record.bodies, record.index); !added) {
    set_damaged(added.message());
    replay_after_gap(record);
  }
  trim(0, false);
  return {};
}

void ReplicaLog::replay_after_gap(const storage::ReplayedRecord& record) {
  const std::optional<EntryHeader> header = EntryHeader::read(record.command.view());
  if (!header || header->position.index <= last().index + 1) return;
  commit(last().index);
  trim(applied_, false);
  base_ = {header->position.epoch, header->position.index - 1};
  synced_ = committed_ = applied_ = base_.index;
  (void)add(record.command, record.bodies, record.index);
}

void ReplicaLog::finish_replay(LogIndex end) {
  wal_end_ = wal_synced_ = std::max(wal_end_, end);
}

void ReplicaLog::check_missing_files() {
  storage::MissingMessages missing = state_.missing();
  // Include the settles that are not yet known to be committed. They may have emptied a segment
  // file, whose deletion would otherwise look like data loss and cause a rebuild.
  for (const Slot& unapplied : slots_) {
    if (unapplied.decoded) track_replayed_command(*unapplied.decoded, missing);
  }
  const std::vector<storage::MissingMessages::Loss> losses = missing.losses();
  if (!losses.empty()) note_defect({losses.front().path + ": is missing", true});
}

// ---- Positions

void ReplicaLog::check_invariants() const {
  SEGUE_CHECK(last().index == base_.index + slots_.size());
  SEGUE_CHECK(base_.index <= applied_ && applied_ <= committed_ && committed_ <= last().index);
  // Only synced entries may be applied, because a checkpoint must not include an entry that a crash
  // could remove from the WAL.
  SEGUE_CHECK(applied_ <= synced_ && synced_ <= last().index);
  SEGUE_CHECK(wal_synced_ <= wal_end_);
}

std::uint64_t ReplicaLog::oldest() const {
  const RetainedEntries& retained = state().retained;
  return retained.last() == applied_ ? std::min(retained.first(), base_.index) : base_.index;
}

LogPosition ReplicaLog::position(std::uint64_t index) const {
  if (index < base_.index) return state().retained.position(index);
  return index == base_.index ? base_ : entry(index).position;
}

std::uint64_t ReplicaLog::offset(std::uint64_t index) const {
  return index <= base_.index ? base_offset_ : slot(index).end_offset;
}

std::uint64_t ReplicaLog::bytes_after(std::uint64_t index) const {
  if (index < base_.index && oldest() < base_.index) {
    return state().retained.bytes_after(index) + bytes_after(applied_);
  }
  const std::uint64_t after = std::clamp(index, base_.index, last().index);
  return offset(last().index) - offset(after) - (last().index - after) * kSlotBytes;
}

bool ReplicaLog::matches(LogPosition other) const {
  // Entries before the base are committed, so every leader has them and they need no comparison.
  if (other.index < base_.index) return other.epoch <= base_.epoch;
  return other.index <= last().index && position(other.index) == other;
}

Duration ReplicaLog::sync_stalled_for(TimePoint now) const {
  return wal_synced_ < wal_end_ ? now - sync_progress_at_ : Duration::zero();
}

void ReplicaLog::describe(ShardStatus& status) const {
  status.replicated = true;
  status.applied = status.last_index = wal_synced_;
}

void ReplicaLog::release_catalog(CatalogIndex saved) {
  std::deque<CatalogCommand>& entries = state_.replica().catalog;
  while (!entries.empty() && entries.front().index <= saved.value) entries.pop_front();
}

// ---- Writing

void ReplicaLog::lead(std::uint64_t epoch, bool has_data,
                      std::function<CatalogIndex()> catalog_index) {
  SEGUE_CHECK(state_.following() && (epoch == 0 || epoch > last().epoch));
  leading_epoch_ = epoch;
  catalog_index_ = std::move(catalog_index);
  if (active_ || epoch == 0) return;
  active_ = true;
  synced_ = committed_ = applied_ = base_.index = has_data ? 1 : 0;
  finish_replay(state_.applied());
}

Result<LogIndex> ReplicaLog::propose(Proposal proposal) {
  SEGUE_CHECK(leading_epoch_ != 0 && proposal.bodies.size() <= 1);
  const EntryHeader header{{leading_epoch_, last().index + 1}, committed_, catalog_index_().value};
  Entry added{
      header.position,
      context_.memory.track(SharedBytes::from(header.encode() + proposal.command), kSlotBytes),
      proposal.bodies.empty() ? SharedBytes() : std::move(proposal.bodies.front())};
  Result<LogIndex> written = write(added, proposal.uses_reserve);
  if (written) push({std::move(added), header.catalog_index, *written, 0, std::nullopt});
  return written;
}

Status ReplicaLog::propose(const ShardCommand& command, bool uses_reserve) {
  SEGUE_RETURN_IF_ERROR(propose({encode_command(command), {}, true, uses_reserve}).status());
  slots_.back().decoded = command;
  if (const auto* placement = std::get_if<PlacementCommand>(&command)) {
    newest_record_ = placement->record;
  }
  return {};
}

Status ReplicaLog::append(const SharedBytes& command, const SharedBytes& bodies) {
  SEGUE_CHECK(state_.following() && leading_epoch_ == 0);
  SEGUE_RETURN_IF_ERROR(add(command, bodies, std::nullopt));
  // Check now instead of at the next tick, because the leader keeps sending at full speed until
  // this node reports a shortage.
  context_.admission.check_memory();
  context_.admission.on_admitted(command.size() + bodies.size());
  return {};
}

Status ReplicaLog::add(const SharedBytes& command, const SharedBytes& bodies,
                       std::optional<LogIndex> wal_index) {
  const auto invalid = [this](std::string_view problem) {
    return Status(Code::kCorruption, fmt::format("an entry after index {} of shard {} {}",
                                                 last().index, state_.id().value, problem));
  };
  const std::optional<EntryHeader> header = EntryHeader::read(command.view());
  if (!header) return invalid("has no position");
  const LogPosition at = header->position;
  if (!active_ && wal_index) synced_ = committed_ = applied_ = base_.index = at.index - 1;
  if (matches(at)) return {};
  if (at.index <= committed_) return invalid("contradicts a committed entry");
  if (at.index > last().index + 1 || at.epoch < position(at.index - 1).epoch) {
    return invalid("does not continue the log");
  }
  SEGUE_ASSIGN_OR_RETURN(
      decoded, state_.decode({state_.id(), Epoch{at.epoch}, LogIndex{at.index}, command, bodies}));
  // Keep the decoded batch's bodies, because the memory budget tracks them but not `bodies`.
  const auto* enqueue = std::get_if<EnqueueCommand>(&decoded);
  Entry added{at, context_.memory.track(command, kSlotBytes),
              enqueue != nullptr && enqueue->batch ? enqueue->batch->bodies() : SharedBytes()};
  // A follower may use the WAL's reserve for every entry. Refusing an enqueue would also block the
  // settles after it, which free space.
  const Result<LogIndex> written = wal_index ? *wal_index : write(added, true);
  if (!written) return Status(Code::kShardBlocked, written.status().message());

  const auto* placement = std::get_if<PlacementCommand>(&decoded);
  if (placement != nullptr && placement->record.version() > newest_record_.version()) {
    newest_record_ = placement->record;
  }
  while (last().index >= at.index) slots_.pop_back();
  synced_ = wal_index ? at.index : std::min(synced_, at.index - 1);
  active_ = true;
  push({std::move(added), header->catalog_index, *written, 0, std::move(decoded)});
  commit(header->committed);
  return {};
}

Result<LogIndex> ReplicaLog::write(const Entry& written, bool uses_reserve) {
  storage::LogRecord record;
  record.shard = state_.id();
  record.epoch = Epoch{written.position.epoch};
  record.index = wal_end_.next();
  record.command = std::string(written.command.view());
  if (!written.bodies.empty()) record.bodies.push_back(written.bodies);
  record.uses_reserve = uses_reserve;
  SEGUE_RETURN_IF_ERROR(context_.disk.append(std::move(record)));
  if (wal_synced_ == wal_end_) sync_progress_at_ = context_.clock.now;
  return wal_end_ = wal_end_.next();
}

void ReplicaLog::push(Slot added) {
  const LogPosition at = added.entry.position;
  SEGUE_CHECK(at.index == last().index + 1 && at.epoch >= last().epoch);
  if (applied_ == last().index) apply_progress_at_ = context_.clock.now;
  added.end_offset =
      offset(last().index) + added.entry.command.size() + added.entry.bodies.size() + kSlotBytes;
  slots_.push_back(std::move(added));
  shared_.changed.insert(state_.id());
}

void ReplicaLog::on_synced(LogIndex index) {
  wal_synced_ = std::max(wal_synced_, index);
  sync_progress_at_ = context_.clock.now;
  while (synced_ < last().index && slot(synced_ + 1).wal_index <= wal_synced_) ++synced_;
  if (rewrite_ && rewrite_->second <= wal_synced_) {
    state_.finish_replay(rewrite_->first);
    rewrite_.reset();
  }
  shared_.changed.insert(state_.id());
  apply_committed();
}

void ReplicaLog::commit(std::uint64_t index) {
  committed_ = std::max(committed_, index);
  apply_committed();
}

void ReplicaLog::apply_committed() {
  check_invariants();
  // Apply nothing until the rewritten entries are synced. After a checkpoint, recovery would skip
  // the original records, so a crash could lose both copies of an entry.
  if (rewrite_) return;
  const std::uint64_t retained_before = retained_bytes();
  while (applied_ < std::min(committed_, synced_)) apply(slot(++applied_));
  shared_.retained_bytes += retained_bytes() - retained_before;
}

void ReplicaLog::apply(Slot& next) {
  ReplicaState& replica = state_.replica();
  if (next.entry.position.epoch != replica.position.epoch) {
    replica.epoch_starts.push_back(next.entry.position);
    if (replica.epoch_starts.size() > kMaxEpochStarts) replica.epoch_starts.pop_front();
  }
  replica.position = next.entry.position;
  replica.catalog_index = std::max(replica.catalog_index, next.catalog_index);
  replica.retained.add(next.entry.position, next.wal_index,
                       next.entry.command.size() + next.entry.bodies.size());
  apply_progress_at_ = context_.clock.now;
  if (!next.decoded && !state_.following()) return leader_.on_committed(next.wal_index);
  if (!next.decoded) {
    // The node proposed this entry, and stopped serving before it committed. The ShardLeader has
    // forgotten it, so apply it as a follower would.
    Result<ShardCommand> decoded = decode_command(next.entry.command, next.entry.bodies);
    SEGUE_CHECK(decoded.is_ok());
    next.decoded = std::move(*decoded);
  }
  state_.apply(next.wal_index, *next.decoded);
  next.decoded.reset();
}

void ReplicaLog::trim(std::uint64_t index, bool urgent) {
  keep_after_ = std::max(keep_after_, index);
  const std::uint64_t limit = context_.memory.shares().retained_log_bytes() / (urgent ? 1 : 2);
  while (base_.index < applied_ && (base_.index < index || shared_.retained_bytes > limit)) {
    shared_.retained_bytes -= slots_.front().end_offset - base_offset_;
    base_offset_ = slots_.front().end_offset;
    base_ = slots_.front().entry.position;
    slots_.pop_front();
  }
  check_invariants();
}

void ReplicaLog::retain_entries(storage::HeldLog& held) {
  if (!active_) return;
  RetainedEntries& retained = state_.replica().retained;
  retained.trim(keep_after_, {});
  const LogIndex first =
      retained.last() > 0 ? retained.wal_index(retained.first()) : state_.applied();
  retained.trim(0, held.hold(state_.id(), first));
}

void ReplicaLog::rewrite_stalled_tail() {
  if (!active_ || !state_.following() || rewrite_ || wal_synced_ < wal_end_ ||
      state_.applied() == wal_end_ || context_.clock.now - apply_progress_at_ < kTailStallLimit) {
    return;
  }
  apply_progress_at_ = context_.clock.now;
  const LogIndex before = wal_end_;
  for (std::uint64_t index = applied_ + 1; index <= last().index; ++index) {
    // If the WAL fills up, leave the rewrite unfinished. Recovery skips the extra records, because
    // it has already read the originals.
    if (!write(entry(index), false)) return;
  }
  for (std::uint64_t index = applied_ + 1; index <= last().index; ++index) {
    slot(index).wal_index = before.next(index - applied_);
  }
  rewrite_ = {before, wal_end_};
  on_synced(wal_synced_);
}

// ---- Damage

bool ReplicaLog::is_replaceable() const {
  return !state_.serving() || count_in_sync(newest_record_) >= 2;
}

void ReplicaLog::note_defect(Defect found) {
  if (!damage_.empty() || (defect_ && !found.hidden)) return;
  defect_ = std::move(found);
  shared_.changed.insert(state_.id());
}

void ReplicaLog::set_damaged(std::string reason) {
  if (!damage_.empty()) return;
  context_.log.error("copy_damaged", {{"shard", state_.id()},
                                      {"reason", reason},
                                      {"effect", "the copy will be rebuilt from another replica"}});
  damage_ = std::move(reason);
  shared_.changed.insert(state_.id());
}

}  // namespace segue::node
