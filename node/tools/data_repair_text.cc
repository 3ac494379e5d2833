#include "node/tools/data_repair_text.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <string_view>

#include "common/json/writer/json_output.h"
#include "common/text/number_format.h"

namespace segue::node {

namespace {

using storage::CheckFinding;
using storage::RepairLoss;

void append(JsonWriter& json, const RepairLoss& loss) {
  json.field("lost_log_records", loss.log_records).field("lost_messages", loss.messages);
  json.field("untraced_messages", loss.unaccounted).field("returned_messages", loss.redelivered);
  json.field("more_may_be_lost", loss.uncounted);
}

std::string loss_text(const RepairLoss& loss) {
  std::string text;
  const auto add = [&](std::uint64_t number, std::string_view noun) {
    if (number > 0) text += (text.empty() ? "" : ", ") + counted(number, noun);
  };
  add(loss.log_records, "WAL record");
  add(loss.messages, "message");
  if (!text.empty()) text = "Lost: " + text + ". ";
  if (loss.unaccounted > 0) {
    text += counted(loss.unaccounted, "message") + " unaccounted for: lost, or already settled. ";
  }
  if (loss.redelivered > 0) {
    text += counted(loss.redelivered, "settled message") + " may be redelivered. ";
  }
  if (loss.uncounted) {
    text +=
        "An unknown number of additional messages may be lost or redelivered; see the steps "
        "above. ";
  }
  return text.empty() ? "No message is lost. " : text;
}

const char* outcome(ExitCode code) {
  switch (code) {
    case kExitOk:
      return "nothing_to_do";
    case kExitRepaired:
      return "repaired";
    case kExitLoss:
      return "loss";
    default:
      return "left";
  }
}

std::vector<CheckFinding> problems_of(const DataCheckResult& check) {
  std::vector<CheckFinding> problems;
  std::copy_if(check.findings.begin(), check.findings.end(), std::back_inserter(problems),
               [](const CheckFinding& one) { return one.kind == CheckFinding::Kind::kProblem; });
  return problems;
}

}  // namespace

RepairLoss DataRepairResult::loss() const {
  RepairLoss all = totals.loss;
  all.messages += after.totals.lost_messages;
  return all;
}

ExitCode data_repair_exit_code(const DataRepairResult& result) {
  if (result.totals.unresolved > 0) return kExitProblems;
  if (result.loss().any() || result.after.totals.problems > 0) return kExitLoss;
  return result.totals.repairs > 0 ? kExitRepaired : kExitOk;
}

std::string data_repair_step_text(const storage::RepairStep& step, bool dry_run) {
  std::string text = !step.done ? "NOT REPAIRED " : dry_run ? "would repair " : "repaired ";
  text += escape_unprintable(step.file);
  if (!step.queue.empty()) text += " (queue " + escape_unprintable(step.queue) + ")";
  return text + ":\n    " + escape_unprintable(step.what) + "\n";
}

std::string data_repair_step_json(const storage::RepairStep& step) {
  JsonWriter json;
  json.begin_object().field("repaired", step.done).field("file", step.file);
  json.field("queue", step.queue).field("what", step.what);
  append(json, step.loss);
  return json.end_object().take();
}

std::string data_repair_summary(const DataRepairResult& result) {
  const storage::RepairTotals& totals = result.totals;
  std::string text;
  if (totals.repairs + totals.unresolved == 0) {
    text = fmt::format("The {} can start: there is nothing to repair.\n",
                       totals.nodes == 1 ? "node" : counted(totals.nodes, "node"));
    if (result.loss().any()) text += loss_text(result.loss()) + "\n";
  } else {
    text = fmt::format("\n{}, {} unresolved: {}\n{}\n", counted(totals.repairs, "repair"),
                       totals.unresolved, counted(totals.nodes, "node"), loss_text(result.loss()));
    if (result.dry_run) {
      text += "This was a dry run. Nothing was changed.\n";
    } else if (totals.kept) {
      text += fmt::format(
          "The original files are saved in the folder {} of the node's data directory. Delete it "
          "once the node works.\n",
          result.folder);
    }
  }
  if (result.after.totals.problems == 0) return text;
  DataCheckResult remaining = result.after;
  remaining.findings = problems_of(remaining);
  return text + fmt::format("\nThese problems cannot be repaired automatically{}:\n\n{}",
                            totals.unresolved == 0 ? ", but do not prevent startup" : "",
                            data_check_text(remaining));
}

std::string data_repair_json(const DataRepairResult& result, const std::string& steps) {
  JsonWriter json;
  json.begin_object().field("directory", result.directory);
  json.field("outcome", outcome(data_repair_exit_code(result)));
  json.field("dry_run", result.dry_run);
  json.field("folder", result.totals.kept ? std::string_view(result.folder) : std::string_view());
  json.field("nodes", result.totals.nodes).field("repairs", result.totals.repairs);
  json.field("left", result.totals.unresolved);
  append(json, result.loss());
  json.key("steps").raw("[" + steps + "]");
  json.field("problems_after", result.after.totals.problems).key("findings_after").begin_array();
  for (const CheckFinding& finding : problems_of(result.after)) {
    json.raw(data_check_finding_json(finding));
  }
  return json.end_array().end_object().take() + "\n";
}

}  // namespace segue::node
