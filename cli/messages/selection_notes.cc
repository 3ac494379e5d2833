#include "cli/messages/selection_notes.h"

#include <fmt/format.h>

#include "cli/terminal/table_output.h"
#include "common/selection/removal_preview.h"

namespace segue::cli {

void note_messages(Console& console, std::uint64_t count, std::string_view what) {
  if (count > 0) console.note(fmt::format("segue: {} {}", counted(count, "message"), what));
}

void note_written(Console& console, const QueueWriter::Counts& counts, std::string_view done) {
  note_messages(console, counts.rerouted,
                "got the default exchange, because you may not publish with the original route");
  note_messages(console, counts.unroutable,
                fmt::format("not {}: unroutable at the destination", done));
  note_messages(console, counts.refused, fmt::format("not {}: rejected by the destination", done));
  note_messages(console, counts.unknown,
                "may or may not have been stored; a repeat duplicates those that were");
  if (!counts.first_failure)
    console.note("segue: first reason: " + printable(counts.first_failure.to_string()));
}

void note_skipped(Console& console, std::uint64_t held, const Unmatchable& unmatchable) {
  note_messages(console, held, "left alone: held by a consumer or by another command");
  note_messages(console, unmatchable.corrupt, "skipped: corrupt on the node's disk");
  note_messages(console, unmatchable.without_key,
                "skipped: the key is unknown, because the original queue is deleted or not "
                "visible; filter by a header instead");
}

Status check_reach(MessageSession& session, const std::string& queue, const MessageFilter& filter) {
  std::optional<ScanCursor> cursor;
  SEGUE_ASSIGN_OR_RETURN(reach, reach_of_negation(session, queue, filter, cursor));
  if (reach == FilterReach::kSome) return {};
  if (reach == FilterReach::kUndecided) return {Code::kPreconditionFailed, "interrupted"};
  return {Code::kPreconditionFailed,
          fmt::format("{}; check it with `segue browse`, or add --force", kMatchesEverything)};
}

void show_scan_progress(Console& console, std::uint64_t count, std::string_view done,
                        const QueueScan& scan) {
  console.progress(
      fmt::format("{} {}, {} scanned", grouped(count), done, counted(scan.scanned(), "message")));
}

Status act_on_matches(Console& console, QueueScan& scan, const std::function<Status(Matches&)>& act,
                      const std::uint64_t& count, std::string_view done) {
  Status status;
  while (status && scan.has_more() && !console.stop_requested()) {
    Result<Matches> matches = scan.next(UINT64_MAX);
    status = matches ? act(*matches) : matches.status();
    show_scan_progress(console, count, done, scan);
  }
  console.end_progress();
  return status;
}

}  // namespace segue::cli
