#include "storage/check/recovery_dry_run.h"

#include <memory>
#include <utility>

#include "storage/directory/data_directory.h"
#include "storage/engine/file_disk_data_center.h"
#include "storage/io/background_thread.h"
#include "storage/io/overlay_file_system.h"

namespace segue::storage {

Status dry_run_recovery(FileSystem& files, const std::string& directory) {
  SEGUE_ASSIGN_OR_RETURN(identity, DataDirectory::read_identity(files, directory));
  OverlayFileSystem overlay(files, OverlayFileSystem::Locks::kHeldByCaller);
  DiskOptions options;
  options.directory = directory;
  options.cluster = identity.cluster;
  options.node_id = identity.node_id;
  options.shard_count = identity.shard_count;
  options.fatal = [](const Status&) {};
  bool verified = false;
  options.log_verified = [&](const VerifiedLog&) {
    verified = true;
    return Status(Code::kNotAllowed, "dry run stops after verification");
  };
  const auto opened = FileDiskDataCenter::open(
      overlay, std::move(options), std::make_unique<InlineExecutor>(),
      [](DiskDataCenter&, const std::vector<RecoveredShard>&) { return Status(); },
      [](const ReplayedRecord&) { return Status(); });
  return verified ? Status() : opened.status();
}

}  // namespace segue::storage
