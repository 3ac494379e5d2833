#include "storage/directory/interrupted_repair.h"

namespace segue::storage {

Status expect_no_interrupted_repair(FileSystem& files, const std::string& directory) {
  const std::string path = directory + "/" + kRebuiltWalMarker;
  if (!files.exists(path)) return {};
  return Status(Code::kCorruption, path +
                                       ": a repair was interrupted while replacing the WAL. Run "
                                       "`segue check --repair` again to finish it");
}

}  // namespace segue::storage
