#include "node/tools/backup_run.h"

#include <fmt/format.h>

#include <algorithm>
#include <fstream>
#include <functional>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/catalog/catalog_state.h"
#include "common/json/writer/json_output.h"
#include "common/process/program_error.h"
#include "common/text/number_format.h"
#include "common/zmq/zmq_socket.h"
#include "node/base/exit_codes.h"
#include "node/tools/backup_queue.h"
#include "node/tools/cluster_backup.h"
#include "node/tools/data_check_run.h"
#include "node/tools/data_check_text.h"
#include "storage/directory/data_directory.h"
#include "storage/io/posix_file_system.h"

namespace segue::node {

namespace {

/// Shows copy progress on a terminal, and aborts the copy when a shutdown signal arrives.
class CopyProgress {
 public:
  explicit CopyProgress(const char* verb) : verb_(verb) {}

  bool operator()(std::uint64_t copied, std::uint64_t total) {
    stopped_ = stopped_ || signals_.take() != 0;
    if (line_.is_due()) {
      line_.show(fmt::format("{} {} of {}", verb_, human_bytes(copied), human_bytes(total)));
    }
    return !stopped_;
  }
  void clear() { line_.clear(); }
  bool stopped() const { return stopped_; }

 private:
  const char* const verb_;
  ShutdownSignals signals_;
  ProgressLine line_;
  bool stopped_ = false;
};

/// Returns an object if `root` is one node's directory, and an array if it is their parent.
std::string json_of(const std::vector<CopiedNode>& nodes, const std::string& root) {
  const bool is_parent = nodes.front().directory != root;
  JsonWriter json;
  if (is_parent) json.begin_array();
  for (const CopiedNode& node : nodes) json.raw(backup_json(node));
  if (is_parent) json.end_array();
  return json.take() + "\n";
}

int print_backup_result(const Result<std::vector<CopiedNode>>& result, CopyProgress& progress,
                        const char* action, const std::string& where, bool json) {
  progress.clear();
  if (!result.is_ok()) {
    if (progress.stopped()) {
      print_program_error("segue-node", "interrupted; no files were left in " + where);
      return kExitInterrupted;
    }
    const int code = report_failure(result.status());
    return result.status().code() == Code::kCorruption ? kExitProblems : code;
  }
  std::string text;
  for (const CopiedNode& node : *result) text += backup_text(node, action);
  return print_output(json ? json_of(*result, where) : text) ? kExitOk : kExitOutput;
}

/// Returns the replication factor of restored nodes, or 0 if their shards have single copies.
std::size_t restored_factor(storage::FileSystem& files, const std::vector<CopiedNode>& nodes) {
  constexpr std::size_t kUsualFactor = 3;
  const Result<CatalogState> state = newest_catalog(files, nodes);
  if (!state) return 0;
  const v1::ShardPlacement& placement = state->placement(ShardId(0));
  if (placement.has_replica_set()) return placement.replica_set().factor();
  // A shard gets its home when it passes to etcd, a moment before catalog.db has its record.
  return placement.home().empty() ? 0 : std::min(kUsualFactor, nodes.size());
}

/// Writes the replication factor into the restore markers, because `segue up` has no configuration
/// to take it from. Ignores a failure. At worst, that command then needs --replicas.
void note_factor(storage::FileSystem& files, const std::vector<CopiedNode>& nodes) {
  const std::size_t factor = restored_factor(files, nodes);
  if (factor == 0) return;
  for (const CopiedNode& node : nodes) {
    std::ofstream(node.directory + "/" + storage::kRestoredMarkerName) << factor << '\n';
  }
}

}  // namespace

int run_backup(const std::string& directory, const std::string& target, bool json) {
  storage::PosixFileSystem files;
  const SystemClock clock;
  CopyProgress progress("copied");
  const auto copied = back_up_nodes(files, clock, directory, target, std::ref(progress));
  return print_backup_result(copied, progress, "backup of", target, json);
}

int run_restore(const std::string& backup, const std::string& directory, bool json) {
  storage::PosixFileSystem files;
  CopyProgress progress("restored");
  const auto copied = restore_nodes(files, backup, directory, std::ref(progress));
  if (copied) note_factor(files, *copied);
  return print_backup_result(copied, progress, "restored", directory, json);
}

int run_queue_extraction(const std::string& backup, const std::string& vhost,
                         const std::string& queue, const std::string& directory) {
  storage::PosixFileSystem files;
  CopyProgress progress("read");
  const Status extracted =
      extract_queue(files, backup, vhost, queue, directory, std::ref(progress));
  progress.clear();
  if (progress.stopped()) return kExitInterrupted;
  if (extracted) return kExitOk;
  const int code = report_failure(extracted);
  return extracted.code() == Code::kCorruption ? kExitProblems : code;
}

}  // namespace segue::node
