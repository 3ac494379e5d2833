#include "storage/repair/data_repair.h"

#include <fmt/format.h>

#include "storage/backup/backup_manifest.h"
#include "storage/check/misplaced_files.h"
#include "storage/check/recovery_dry_run.h"
#include "storage/directory/node_directories.h"
#include "storage/io/overlay_file_system.h"
#include "storage/repair/node_repair.h"

namespace segue::storage {

namespace {

class DataRepair {
 public:
  DataRepair(FileSystem& files, const LockedDirectories& locked, const DataRepairOptions& options)
      : files_(files), locked_(locked), options_(options) {}

  Result<RepairTotals> run() {
    // Refuse to repair if any file is in the wrong place. The repair would treat such a file as
    // corrupt and remove it.
    for (const std::string& node : locked_.nodes) {
      for (const MisplacedFile& file : find_misplaced_files(files_, node)) {
        refuse(file.path, file.description + ". Nothing was changed");
      }
    }
    if (refused_.unresolved == 0) SEGUE_RETURN_IF_ERROR(try_in_memory());
    if (refused_.unresolved > 0) return refused_;
    return repair(files_, options_.on_step);
  }

 private:
  Result<RepairTotals> repair(FileSystem& files, const RepairContext::StepHandler& on_step) {
    RepairTotals totals;
    for (const std::string& node : locked_.nodes) {
      ++totals.nodes;
      RepairContext context(files, locked_.root, node, options_.folder,
                            [&](const RepairStep& step) {
                              ++(step.done ? totals.repairs : totals.unresolved);
                              totals.loss += step.loss;
                              if (on_step) on_step(step);
                            });
      SEGUE_RETURN_IF_ERROR(NodeRepair(context, options_).run());
      totals.kept = totals.kept || context.saved_files();
    }
    return totals;
  }

  /// Simulates the repair in memory, to check that every node could start afterwards. If one could
  /// not, reports the problem so that the real repair is not run.
  Status try_in_memory() {
    OverlayFileSystem overlay(files_, OverlayFileSystem::Locks::kHeldByCaller);
    const auto totals = repair(overlay, {});
    if (totals.status().code() == Code::kCorruption) {
      refuse(locked_.root, totals.status().message() + ". Nothing was changed");
      return {};
    }
    if (!totals.is_ok() || totals->unresolved > 0) return totals.status();
    for (const std::string& node : locked_.nodes) {
      const Status start = dry_run_recovery(overlay, node);
      if (start.is_ok()) continue;
      refuse(node, fmt::format("the node would not start even after a repair: {}. Nothing was "
                               "changed. Restore the directory from a backup",
                               start.message()));
    }
    return {};
  }

  void refuse(std::string path, std::string reason) {
    refused_.nodes = locked_.nodes.size();
    ++refused_.unresolved;
    path = relative_to(locked_.root, path);
    if (options_.on_step) options_.on_step({false, std::move(path), {}, std::move(reason), {}});
  }

  FileSystem& files_;
  const LockedDirectories& locked_;
  const DataRepairOptions& options_;
  RepairTotals refused_;
};

}  // namespace

Result<RepairTotals> repair_data(FileSystem& files, const std::string& directory,
                                 const DataRepairOptions& options) {
  SEGUE_ASSIGN_OR_RETURN(locked, lock_node_directories(files, directory));
  for (const std::string& node : locked.nodes) {
    if (files.exists(node + "/" + kBackupManifestName)) {
      return Status(Code::kInvalidConfig,
                    fmt::format("{}: is a backup, and a repair would invalidate its manifest. Run "
                                "`segue restore`, then repair the restored directory",
                                node));
    }
  }
  return DataRepair(files, locked, options).run();
}

}  // namespace segue::storage
