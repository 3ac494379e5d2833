#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "node/shards/admission_control.h"
#include "node/shards/log/entry_header.h"
#include "node/shards/shard_leader.h"
#include "node/shards/shard_log.h"
#include "node/shards/shard_state_machine.h"

namespace segue::node {

/// The state that the replica logs of one node share.
struct ReplicaLogs {
  /// The shards whose log has grown, been synced or been found damaged. The reader clears the set.
  std::set<ShardId> changed;
  /// The total size of the applied entries that stay in memory for lagging replicas.
  std::uint64_t retained_bytes = 0;
  /// False once the disk has been full for the stall timeout. Until then, publishes wait instead of
  /// failing, because the shards may still be handed over to other nodes.
  bool may_hand_over = false;
  /// While the disk is full: the message bytes of each followed shard, as reported by its leader.
  std::map<ShardId, MessageBytes> leader_bytes;
  /// True while outdated copies are being replaced to free a full disk.
  bool replaces_copies = false;
};

/// This node's log of a replicated shard. Writes entries to the WAL, keeps the recent ones in
/// memory, and applies them once they are committed. Knows nothing about other nodes.
///
/// An entry's log index is the same on all replicas. Its WAL index is local. The WAL is never
/// truncated: a record that repeats a log index with another epoch replaces the entries from that
/// index on (docs/decisions/0038). Reactor thread only.
class ReplicaLog final : public ShardLog {
 public:
  struct Entry {
    LogPosition position;
    SharedBytes command;  // starts with the EntryHeader
    SharedBytes bodies;
  };

  /// Lost or corrupt messages in a copy whose log still works. The copy should be rebuilt, but it
  /// stays in use if no intact replica can take over.
  struct Defect {
    std::string reason;
    bool hidden = false;  // true if the loss would be undetectable after the next checkpoint
  };

  /// The references must outlive the log.
  ReplicaLog(ShardStateMachine& state, ShardLeader& leader, const ShardContext& context,
             ReplicaLogs& shared)
      : state_(state), leader_(leader), context_(context), shared_(shared) {}
  ~ReplicaLog() override { shared_.retained_bytes -= retained_bytes(); }
  ReplicaLog(const ReplicaLog&) = delete;
  ReplicaLog& operator=(const ReplicaLog&) = delete;

  /// Returns false for a shard that has never been replicated.
  bool is_active() const { return active_; }

  /// Returns the epoch passed to lead().
  std::uint64_t leading_epoch() const { return leading_epoch_; }
  /// Returns false while the shard is served here, or is paused and its own commands are pending.
  bool is_following() const { return state_.following(); }

  // ---- Recovery

  /// Initializes the log from the checkpoint that the state machine has just restored.
  void restore();
  /// Adds a record from the WAL, and applies the entries up to the commit index in that record.
  Status replay(const storage::ReplayedRecord& record) override;
  void finish_replay(LogIndex end) override;
  /// Calls note_defect() if a segment file with unsettled messages is missing.
  void check_missing_files() override;

  // ---- Positions

  LogPosition last() const { return slots_.empty() ? base_ : slots_.back().entry.position; }
  /// Returns the entry before the oldest one in memory.
  LogPosition base() const { return base_; }
  /// Returns the last index that is durable on this node.
  std::uint64_t synced() const { return synced_; }
  /// Returns the last index that this node knows to be committed.
  std::uint64_t committed() const { return committed_; }
  /// Returns the last applied index. It is committed.
  std::uint64_t applied() const { return applied_; }
  /// Returns the index after which every entry is still available, in memory or in the WAL.
  std::uint64_t oldest() const;
  /// Requires `oldest() <= index <= last().index`.
  LogPosition position(std::uint64_t index) const;
  /// Requires `base().index < index <= last().index`.
  const Entry& entry(std::uint64_t index) const { return slot(index).entry; }
  /// Returns the approximate size of the available entries after `index`.
  std::uint64_t bytes_after(std::uint64_t index) const;
  /// Returns true if this log matches the leader's log up to the leader's entry at `position`.
  bool matches(LogPosition position) const;
  /// Returns how long entries have been waiting without the WAL completing a sync, or zero.
  Duration sync_stalled_for(TimePoint now) const;
  void describe(ShardStatus& status) const override;

  /// Returns the newest etcd record that was ever logged here. Its version is 0 if there is none.
  const v1::ReplicaSet& newest_record() const { return newest_record_; }
  const ReplicaState& state() const { return state_.replica(); }
  std::int64_t last_message_ms() const { return state_.time_ms(); }
  /// Frees the applied catalog entries through `saved`, which catalog.db now has.
  void release_catalog(CatalogIndex saved);

  // ---- Writing

  /// Allows proposals in `epoch`, or forbids them if it is 0. `catalog_index` returns the node's
  /// catalog index. `has_data` means that the shard has messages from before replication. A new log
  /// then skips index 1, so that followers request a snapshot instead of starting empty.
  void lead(std::uint64_t epoch, bool has_data = false,
            std::function<CatalogIndex()> catalog_index = {});
  /// Appends a command that the ShardLeader will apply. Returns its WAL index, or NO_SPACE.
  Result<LogIndex> propose(Proposal proposal);
  /// Appends a placement or catalog command. Returns NO_SPACE if the WAL is full.
  Status propose(const ShardCommand& command, bool uses_reserve);
  /// Appends an entry from the leader, unless the log has it. Returns CORRUPTION if it is invalid,
  /// leaves a gap or contradicts a committed entry, and SHARD_BLOCKED if the WAL is full.
  Status append(const SharedBytes& command, const SharedBytes& bodies);

  /// Replicas must agree on every queue, so they log and sync all of them (docs/decisions/0039).
  QueueDurability durability(QueueDurability /*requested*/) const override {
    return QueueDurability::kSync;
  }

  void on_synced(LogIndex index) override;
  /// Raises the commit index to `index`, and applies the committed entries that are synced locally.
  void commit(std::uint64_t index);
  /// Frees the memory of the applied entries through `index`. Frees later applied entries too while
  /// the node's logs exceed their memory limit. `urgent` doubles that limit for this log.
  void trim(std::uint64_t index, bool urgent);
  /// Tells `held` which WAL records lagging replicas still need: those after the highest index
  /// passed to trim(). Advances oldest() past the records that `held` has deleted.
  void retain_entries(storage::HeldLog& held);
  /// Appends the uncommitted entries to the WAL again if they have been stuck for a second. A
  /// checkpoint can then release the WAL files that hold the originals.
  void rewrite_stalled_tail();

  // ---- Damage

  bool is_replaceable() const override;
  /// Marks this copy as unusable, so that it is rebuilt from another replica.
  void set_damaged(std::string reason);
  /// Returns the reason passed to set_damaged(), or an empty string.
  const std::string& damage() const { return damage_; }
  /// Makes the copy usable again, because no other replica can replace it.
  void clear_damage() { damage_.clear(); }
  /// Records a defect, so that Replica calls set_damaged() once another replica can take over. Does
  /// nothing if the copy is already damaged.
  void note_defect(Defect found);
  const std::optional<Defect>& defect() const { return defect_; }
  void clear_defect() { defect_.reset(); }

 private:
  struct Slot {
    Entry entry;
    std::uint64_t catalog_index = 0;
    LogIndex wal_index;
    std::uint64_t end_offset = 0;         // the total size of all entries through this one
    std::optional<ShardCommand> decoded;  // unset for proposals, and once applied
  };

  const Slot& slot(std::uint64_t index) const { return slots_.at(index - base_.index - 1); }
  Slot& slot(std::uint64_t index) { return slots_.at(index - base_.index - 1); }
  std::uint64_t offset(std::uint64_t index) const;
  std::uint64_t retained_bytes() const { return offset(applied_) - base_offset_; }
  /// Validates and adds an entry that has an EntryHeader. Writes it to the WAL, unless `wal_index`
  /// shows that it was read from there.
  Status add(const SharedBytes& command, const SharedBytes& bodies,
             std::optional<LogIndex> wal_index);
  /// Resumes replay at `record` after a gap in a damaged log. The later entries are still useful if
  /// an operator forces this copy to lead.
  void replay_after_gap(const storage::ReplayedRecord& record);
  Result<LogIndex> write(const Entry& entry, bool uses_reserve);
  void push(Slot added);
  void apply_committed();
  void apply(Slot& next);
  void check_invariants() const;

  ShardStateMachine& state_;
  ShardLeader& leader_;
  const ShardContext& context_;
  ReplicaLogs& shared_;
  bool active_ = false;
  LogPosition base_;
  std::uint64_t base_offset_ = 0;
  std::deque<Slot> slots_;
  std::uint64_t synced_ = 0;
  std::uint64_t committed_ = 0;
  std::uint64_t applied_ = 0;
  std::uint64_t keep_after_ = 0;  // the highest index passed to trim()
  LogIndex wal_end_;
  LogIndex wal_synced_;
  TimePoint sync_progress_at_{};
  TimePoint apply_progress_at_{};
  /// During rewrite_stalled_tail(): the WAL index before the new records, and that of the last one.
  std::optional<std::pair<LogIndex, LogIndex>> rewrite_;
  std::uint64_t leading_epoch_ = 0;
  std::function<CatalogIndex()> catalog_index_;
  v1::ReplicaSet newest_record_;
  std::string damage_;
  std::optional<Defect> defect_;
};

}  // namespace segue::node
