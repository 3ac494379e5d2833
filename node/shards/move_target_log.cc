#include "node/shards/move_target_log.h"

#include <fmt/format.h>

#include <string>
#include <utility>
#include <variant>

namespace segue::node {

Status MoveTargetLog::append(const storage::ReplayedRecord& entry) {
  if (!state_.following() || entry.index != last_index().next()) {
    return Status(Code::kCorruption,
                  fmt::format("unexpected entry {} for shard {}, whose log ends at {}",
                              entry.index.value, entry.shard.value, last_index().value));
  }
  context_.admission.check_memory();
  if (!context_.admission.admits_transfers()) return shortage();
  SEGUE_ASSIGN_OR_RETURN(command, state_.decode(entry));

  storage::LogRecord record;
  record.shard = entry.shard;
  record.epoch = entry.epoch;
  record.index = entry.index;
  record.command = std::string(entry.command.view());
  record.bodies.push_back(entry.bodies);
  // Nothing depends on this copy before the seal, whose sync covers all earlier entries.
  record.sync = std::holds_alternative<SealCommand>(command);
  if (Status status = context_.disk.append(std::move(record)); !status) {
    if (status.code() != Code::kNoSpace) return status;
    context_.admission.on_wal_full();
    return shortage();
  }
  pending_.push_back(std::move(command));
  return {};
}

Status MoveTargetLog::shortage() const {
  return Status(context_.admission.out_of_space() ? Code::kNoSpace : Code::kShardBlocked,
                context_.admission.reason());
}

void MoveTargetLog::on_committed(LogIndex index) {
  for (; !pending_.empty() && state_.applied() < index; pending_.pop_front()) {
    state_.apply(state_.applied().next(), pending_.front());
  }
}

}  // namespace segue::node
