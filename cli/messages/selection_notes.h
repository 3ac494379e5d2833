#pragma once

#include <cstdint>
#include <functional>
#include <string_view>

#include "cli/terminal/console.h"
#include "common/selection/queue_scan.h"
#include "common/selection/queue_writer.h"

namespace segue::cli {

/// Prints "segue: N messages `what`", unless `count` is 0.
void note_messages(Console& console, std::uint64_t count, std::string_view what);
/// Prints which messages were not stored, or lost their route. `done` is a word such as "moved".
void note_written(Console& console, const QueueWriter::Counts& counts, std::string_view done);
/// Prints how many matches a consumer has held, and how many messages the filter could not be
/// applied to.
void note_skipped(Console& console, std::uint64_t held, const Unmatchable& unmatchable);
/// Refuses a removal whose negated filter matches every message. Also fails after an interrupt.
Status check_reach(MessageSession& session, const std::string& queue, const MessageFilter& filter);
inline constexpr const char* kForceHelp = "continue if a negated filter matches every message";
/// Updates the progress line. `done` is a word such as "moved".
void show_scan_progress(Console& console, std::uint64_t count, std::string_view done,
                        const QueueScan& scan);
/// Passes the matches to `act` until the scan ends, fails or is interrupted. The progress line
/// shows `count`, which `act` increases, and the word `done`.
Status act_on_matches(Console& console, QueueScan& scan, const std::function<Status(Matches&)>& act,
                      const std::uint64_t& count, std::string_view done);

}  // namespace segue::cli
