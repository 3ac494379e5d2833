#include <fmt/format.h>

#include "cli/admin/garbage_report.h"
#include "cli/commands/commands.h"
#include "cli/connection/session.h"
#include "cli/terminal/exit_codes.h"
#include "client/operator_calls.h"
#include "common/json/objects/cluster_json.h"

namespace segue::cli {

namespace {

constexpr const char* kSegmentsDescription =
    "Lists the segment files that store a queue's messages. Acknowledged messages are garbage. A "
    "segment with no live messages is deleted immediately. Other segments are compacted when the "
    "queue exceeds its GC threshold, which is based on twice the live data and gc.min_bytes. "
    "Messages that fit in memory may be stored only in the write-ahead log; `segue gc run` "
    "writes them to segments.\n\n"
    "States:\n"
    "  active      receiving new messages\n"
    "  full        complete and waiting for a checkpoint\n"
    "  sealed      complete and checkpointed\n"
    "  compacting  being rewritten without its garbage\n"
    "  merging     being combined with adjacent segments\n\n"
    "EXPIRES FROM is a lower bound on the expiry time of the segment's messages.\n\n"
    "Examples:\n"
    "  segue segments orders\n"
    "  segue segments orders --json | jq '.items | map(.bytes - .valid_bytes) | add'\n";

class SegmentsCommand final : public SessionCommand {
 protected:
  void declare_options(OptionTable& options) override {
    options.positional(name_, {"QUEUE", "the queue's name", true, OptionTable::Names::kQueues});
    declare_json(options);
  }
  std::string queue() const override { return name_; }

  int run_with(Console& console, client::Connection& connection) override {
    const auto files = list_all_segments(connection.admin(), name_);
    if (!files)
      return report(console, fmt::format("list the segments of '{}'", name_), files.error());
    console.write(json_ ? segments_json(*files) + "\n" : segments_text(name_, *files));
    return kExitOk;
  }

 private:
  std::string name_;
};

}  // namespace

CommandEntry segments_command() {
  return {"segments", "show a queue's segment files and their garbage", kSegmentsDescription,
          make_command<SegmentsCommand>};
}

}  // namespace segue::cli
