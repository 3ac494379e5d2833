#include "router/requests/job_scan.h"

#include <fmt/format.h>

#include <array>
#include <bit>

#include "common/base/checksum.h"
#include "common/proto_helpers/message_state.h"
#include "common/text/number_format.h"

namespace segue::router {

namespace {

using JobCursorWords = std::array<std::uint64_t, 9>;  // the last one is a checksum
using JobCursorBytes = std::array<char, sizeof(JobCursorWords)>;

}  // namespace

std::string JobScan::serialize(QueueId queue, std::string_view message_id) const {
  JobCursorWords words{next.is_in_delayed,
                       next.partition,
                       next.after,
                       next.lane,
                       next.lane_end,
                       is_complete,
                       held,
                       corrupt,
                       xxh3_64(message_id, queue.value)};
  auto bytes = std::bit_cast<JobCursorBytes>(words);
  words.back() = xxh3_64({bytes.data(), bytes.size()});
  bytes = std::bit_cast<JobCursorBytes>(words);
  return {bytes.data(), bytes.size()};
}

Result<JobScan> JobScan::parse(std::string_view cursor, QueueId queue,
                               std::string_view message_id) {
  if (cursor.empty()) return JobScan();
  JobCursorBytes bytes{};
  cursor.copy(bytes.data(), bytes.size());
  const auto words = std::bit_cast<JobCursorWords>(bytes);
  const JobScan scan{
      {words[0] != 0, words[1], words[2], words[3], words[4]}, words[5] != 0, words[6], words[7]};
  if (scan.serialize(queue, message_id) == cursor) return scan;
  return Status(Code::kPreconditionFailed,
                "the cursor does not belong to this queue and message id, or the queue has been "
                "deleted and declared again; start again with an empty cursor");
}

void JobScan::advance(const v1::BrowseOk& page, std::string_view message_id,
                      v1::TakeMessages& take) {
  BrowseCursor cursor(next, {});
  const auto [wanted, end] = cursor.advance(page);
  next = cursor.next();
  is_complete = !cursor.has_more();
  corrupt += page.corrupt();
  const v1::MessageBatch& batch = page.batch();
  std::uint64_t matches = 0;
  int index = 0;
  for (const v1::Range& range : page.positions()) {
    for (std::uint64_t position = range.first(); position <= range.last(); ++position, ++index) {
      const int header =
          batch.header_index().empty() ? 0 : static_cast<int>(batch.header_index().at(index));
      if ((position & kBrowseSequenceMask) > wanted.last ||
          batch.headers().at(header).properties().message_id() != message_id)
        continue;
      if (++matches > kMaxTakenMessages) {
        next = end;
        next.after = position - 1;
        is_complete = false;
        return;
      }
      v1::Range& match = *take.add_positions();
      match.set_first(position);
      match.set_last(position);
    }
  }
}

Status JobScan::outcome() const {
  if (held > 0) {
    return {Code::kResourceLocked,
            fmt::format("cannot cancel {} with this id, which a move or an export has reserved, or "
                        "which a consumer holds on a node of an older version; any other matches "
                        "were cancelled; try again later",
                        counted(held, "message"))};
  }
  if (corrupt == 0) return {};
  return {Code::kInternalError,
          "the queue has corrupt messages, whose ids cannot be read; all readable matches were "
          "cancelled"};
}

}  // namespace segue::router
