#include "storage/check/data_check.h"

#include "storage/check/node_check.h"
#include "storage/directory/node_directories.h"

namespace segue::storage {

Result<CheckTotals> check_data(FileSystem& files, const std::string& directory,
                               const DataCheckOptions& options) {
  SEGUE_ASSIGN_OR_RETURN(locked, lock_node_directories(files, directory));
  CheckReport report(locked.root, options.found, options.progress);
  for (const std::string& node : locked.nodes) NodeCheck(files, report, node, options).run();
  report.finish();
  return report.totals();
}

}  // namespace segue::storage
