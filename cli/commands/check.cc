#include <utility>

#include "cli/commands/commands.h"
#include "cli/local_cluster/node_program.h"

namespace segue::cli {

namespace {

constexpr const char* kCheckDescription =
    "Verifies the data directory of a stopped node: its identity, write-ahead log, checkpoints, "
    "segment files and catalog. If DATA_DIR contains several node directories, as created by "
    "`segue up`, each is checked. Changes nothing unless --repair is given. Needs segue-node in "
    "the same directory as this program.\n\n"
    "DATA_DIR may also be a backup, whose id and time are then printed. A cluster's backup must "
    "have every node, with the same id. To check one node's part, specify its subdirectory.\n\n"
    "A PROBLEM is corruption, data loss or a misplaced file. A note describes a harmless leftover "
    "of a crash, which the next start cleans up.\n\n"
    "--repair makes a damaged directory usable again and keeps as much data as possible. It "
    "handles corrupt checkpoints, corrupt or missing log files, missing indexes, damaged segments "
    "and a follower's catalog, and reports each step and any loss. Replaced files are kept in "
    "repair-<time> inside the node's directory. If you have a backup, use --dry-run first to see "
    "whether repairing or restoring loses less.\n\n"
    "Exit codes (the same with --dry-run):\n"
    "   0  no problems\n"
    "   1  problems found, or --repair cannot fix them\n"
    "   2  repaired without losing messages\n"
    "   4  the node can start, but messages may be lost or problems remain\n"
    "  66  the directory is missing or unreadable\n"
    "  71  disk error\n"
    "  73  the node is running, or this is not a data directory\n\n"
    "Examples:\n"
    "  segue check segue-data\n"
    "  segue check /var/lib/segue/n1 --repair --dry-run\n"
    "  segue check /var/lib/segue/n1 --json | jq '.findings[] | select(.kind == \"problem\")'\n";

class CheckCommand final : public Command {
 public:
  void declare(OptionTable& options) override {
    options.positional(directory_, {"DATA_DIR", "the data directory", true});
    options.flag(repair_, {"repair", 0, "", "repair damage that prevents the node from starting"});
    options.flag(dry_run_, {"dry-run", 0, "", "show the repairs without making them"});
    declare_json(options);
  }

  Status check(const OptionTable& /*options*/) override {
    if (!dry_run_ || repair_) return Status::ok();
    return usage_error("--dry-run requires --repair");
  }

  int run(Console& console) override {
    // The "=" form keeps a path that starts with '-' from being parsed as an option.
    std::vector<std::string> arguments{"--check-data=" + directory_};
    if (repair_) arguments.emplace_back("--repair");
    if (dry_run_) arguments.emplace_back("--dry-run");
    if (json_) arguments.emplace_back("--json");
    return run_node_program(console, std::move(arguments));
  }

 private:
  std::string directory_;
  bool repair_ = false;
  bool dry_run_ = false;
};

}  // namespace

CommandEntry check_command() {
  return {"check", "verify a node's data directory, offline", kCheckDescription,
          make_command<CheckCommand>};
}

}  // namespace segue::cli
