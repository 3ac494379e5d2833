#include "node/shards/host/backup_requests.h"

#include <fmt/format.h>

#include <chrono>
#include <filesystem>
#include <string>

#include "node/base/status_error.h"

namespace segue::node {

namespace {

/// How long checkpoints wait for a silent requester, and removals for any requester.
constexpr Duration kBackupLease = std::chrono::seconds(5);

/// Fails if the target is outside the allowed backup directory once symbolic links are resolved.
Status check_backup_target(const storage::BackupOptions& options) {
  if (options.allowed_below.empty()) return {};
  std::error_code error;
  const auto directory = std::filesystem::weakly_canonical(options.allowed_below, error);
  const auto target = std::filesystem::weakly_canonical(options.target, error);
  if (error) {
    return Status(Code::kPreconditionFailed, fmt::format("cannot access backup target {}: {}",
                                                         options.target, error.message()));
  }
  const auto between = target.lexically_relative(directory);
  if (!between.empty() && *between.begin() != ".." && *between.begin() != ".") return {};
  return Status(Code::kPreconditionFailed,
                fmt::format("backup target {} is not inside {}; choose a path under this node's "
                            "storage.backup_directory",
                            options.target, options.allowed_below));
}

v1::NodeBackupOk::State state_of(storage::BackupState::Stage stage) {
  switch (stage) {
    case storage::BackupState::Stage::kNone:
      return v1::NodeBackupOk::STATE_NONE;
    case storage::BackupState::Stage::kRunning:
      return v1::NodeBackupOk::STATE_RUNNING;
    case storage::BackupState::Stage::kDone:
      return v1::NodeBackupOk::STATE_DONE;
    case storage::BackupState::Stage::kFailed:
      return v1::NodeBackupOk::STATE_FAILED;
  }
  return v1::NodeBackupOk::STATE_NONE;
}

}  // namespace

void BackupRequests::on_request(PeerId peer, const v1::QueueRequest& request) {
  v1::QueueReply reply;
  reply.set_request_id(request.request_id());
  if (const Status result = act(request.backup()); !result)
    *reply.mutable_error() = status_error(result, request.backup().target());
  describe(*reply.mutable_backup());
  context_.output.queue_reply(peer, std::move(reply), {});
}

Status BackupRequests::act(const v1::NodeBackup& wanted) {
  if (wanted.id() == id_ && next_ == v1::NodeBackup::ACTION_HOLD)
    deadline_ = context_.clock.now + kBackupLease;
  switch (wanted.action()) {
    case v1::NodeBackup::ACTION_STATUS:
      return {};
    case v1::NodeBackup::ACTION_START:
    case v1::NodeBackup::ACTION_PREPARE:
      return begin(wanted);
    case v1::NodeBackup::ACTION_HOLD:
    case v1::NodeBackup::ACTION_SNAPSHOT:
    case v1::NodeBackup::ACTION_COPY:
      return advance(wanted);
    case v1::NodeBackup::ACTION_CANCEL:
      if (wanted.id() != 0 && wanted.id() != id_) return {};
      end_pause();
      context_.disk.cancel_backup();
      return {};
    default:
      return Status(Code::kNotImplemented, "this node does not support the backup action");
  }
}

Status BackupRequests::begin(const v1::NodeBackup& wanted) {
  storage::BackupOptions options = options_;
  options.target = wanted.target();
  options.id = wanted.id();
  options.waits = wanted.action() == v1::NodeBackup::ACTION_PREPARE;
  SEGUE_RETURN_IF_ERROR(check_backup_target(options));
  SEGUE_RETURN_IF_ERROR(context_.disk.begin_backup(options));
  id_ = options.id;
  abandoned_ = {};
  next_ = options.waits ? v1::NodeBackup::ACTION_HOLD : v1::NodeBackup::ACTION_STATUS;
  deadline_ = context_.clock.now + kBackupLease;
  return {};
}

Status BackupRequests::advance(const v1::NodeBackup& wanted) {
  on_tick();  // notices a hold that has ended early
  const storage::BackupState state = context_.disk.backup();
  if (wanted.id() == id_ && !abandoned_.is_ok()) return abandoned_;
  if (wanted.id() == id_ && !state.failure.is_ok()) return state.failure;
  if (wanted.id() != id_ || wanted.action() != next_ || !state.waiting) {
    return Status(Code::kPreconditionFailed,
                  "no backup is waiting for this step; the node may have restarted, so try again");
  }
  if (next_ == v1::NodeBackup::ACTION_HOLD) {
    context_.holds_removals = true;
    next_ = v1::NodeBackup::ACTION_SNAPSHOT;
    return {};
  }
  if (next_ == v1::NodeBackup::ACTION_SNAPSHOT) {
    next_ = v1::NodeBackup::ACTION_COPY;
  } else {
    end_pause();
  }
  context_.disk.continue_backup();
  return {};
}

void BackupRequests::on_tick() {
  if (next_ == v1::NodeBackup::ACTION_STATUS) return;
  if (!context_.disk.backup().failure.is_ok()) {
    end_pause();
  } else if (next_ != v1::NodeBackup::ACTION_HOLD && !context_.holds_removals) {
    abandon("a shard changed its leader during the snapshot");
  } else if (context_.clock.now >= deadline_) {
    abandon("the backup command was killed, or it or another node was too slow");
  }
}

void BackupRequests::abandon(std::string_view reason) {
  if (next_ == v1::NodeBackup::ACTION_STATUS) return;
  abandoned_ = Status(Code::kPreconditionFailed, fmt::format("{}; try again", reason));
  context_.log.warn("backup_abandoned", {{"reason", reason}});
  end_pause();
  context_.disk.cancel_backup();
}

void BackupRequests::end_pause() {
  next_ = v1::NodeBackup::ACTION_STATUS;
  if (!std::exchange(context_.holds_removals, false)) return;
  for (const auto& [id, shard] : shards_.all()) shard->settler.on_tick();
}

void BackupRequests::describe(v1::NodeBackupOk& report) const {
  const storage::BackupState state = context_.disk.backup();
  report.set_state(state_of(state.stage));
  report.set_id(id_);
  report.set_waiting(state.waiting);
  report.set_target(state.target);
  if (const Status& failure = abandoned_.is_ok() ? state.failure : abandoned_; !failure) {
    // An unusable backup directory is the requester's mistake, so do not report it as an error in
    // the node's configuration.
    const Code code =
        failure.code() == Code::kInvalidConfig ? Code::kPreconditionFailed : failure.code();
    *report.mutable_failure() = status_error(Status(code, failure.message()), state.target);
  }
  report.set_files(state.files);
  report.set_copied_bytes(state.copied_bytes);
  report.set_total_bytes(state.total_bytes);
}

}  // namespace segue::node
