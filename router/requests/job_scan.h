#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/selection/browse_cursor.h"

namespace segue::router {

/// The progress of a search for the messages with one id. The client keeps it between two
/// v1::CancelJob requests, as an opaque cursor.
struct JobScan {
  ScanCursor next = {.is_in_delayed = true};
  bool is_complete = false;
  std::uint64_t held = 0;     // matches that could not be cancelled
  std::uint64_t corrupt = 0;  // messages whose ids could not be read

  /// Returns the start of a scan if `cursor` is empty. Fails unless serialize() has produced it for
  /// the same queue and message id.
  static Result<JobScan> parse(std::string_view cursor, QueueId queue, std::string_view message_id);
  std::string serialize(QueueId queue, std::string_view message_id) const;

  /// Moves past `page`, which must start at `next`, and adds the positions of its matches to
  /// `take`. Stops within the page when `take` is full.
  void advance(const v1::BrowseOk& page, std::string_view message_id, v1::TakeMessages& take);
  /// Returns an error if the scan may have left a match in the queue.
  Status outcome() const;
};

}  // namespace segue::router
