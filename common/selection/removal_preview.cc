#include "common/selection/removal_preview.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <utility>
#include <vector>

#include "common/text/number_format.h"

namespace segue {

RemovalPreview RemovalPreview::of(const v1::QueueDescription& queue, QueueRemoval removal) {
  RemovalPreview preview{
      .ready = queue.ready(), .in_backoff = queue.in_backoff(), .is_known = queue.available()};
  if (removal == QueueRemoval::kPurge) {
    preview.kept_unacked = queue.unacked();
    return preview;
  }
  // The deliveries of a stream are copies of messages that also count as ready.
  if (!queue.has_stream()) preview.unacked = queue.unacked();
  preview.delayed = queue.delayed() - queue.in_backoff();
  preview.dead_lettering = queue.dead_lettering();
  return preview;
}

std::string RemovalPreview::text() const {
  if (!is_known) return "an unknown number of messages: its node is down";
  if (total() == ready) return counted(ready, "message");
  std::vector<std::string> parts;
  for (const auto& [count, state] :
       {std::pair(ready, "ready"), std::pair(unacked, "held by consumers"),
        std::pair(in_backoff, "in retry backoff"), std::pair(delayed, "delayed"),
        std::pair(dead_lettering, "waiting to be dead-lettered")}) {
    if (count > 0) parts.push_back(fmt::format("{} {}", grouped(count), state));
  }
  return fmt::format("{} ({})", counted(total(), "message"), fmt::join(parts, ", "));
}

void RemovalPreview::write(JsonWriter& json) const {
  json.field("removed", total()).field("ready", ready).field("unacked", unacked);
  json.field("in_backoff", in_backoff).field("delayed", delayed);
  json.field("dead_lettering", dead_lettering).field("known", is_known).field("text", text());
}

Result<RemovalPreview> preview_removal(MessageSession& session, const std::string& queue,
                                       QueueRemoval removal) {
  v1::Request request;
  if (removal == QueueRemoval::kPurge) {
    request.mutable_check_access()->mutable_queue_purge()->set_name(queue);
  } else {
    request.mutable_check_access()->mutable_queue_delete()->set_name(queue);
  }
  SEGUE_ASSIGN_OR_RETURN(access, session.call(request));
  if (access.check_access_ok().has_refusal())
    return Status(Code::kAccessRefused, access.check_access_ok().refusal().text());
  SEGUE_ASSIGN_OR_RETURN(found, session.describe(queue));
  if (found.exclusive())
    return Status(Code::kResourceLocked, "the queue is exclusive to another session");
  if (removal == QueueRemoval::kPurge && found.has_stream())
    return Status(Code::kNotImplemented, "it is a stream, which keeps its messages");
  return RemovalPreview::of(found, removal);
}

Result<FilterReach> reach_of_negation(MessageSession& session, const std::string& queue,
                                      const MessageFilter& filter,
                                      std::optional<ScanCursor>& cursor) {
  if (!filter.has_negation()) return FilterReach::kSome;
  QueueScan scan(session, {.queue = queue,
                           .filter = filter,
                           .start = cursor.value_or(ScanCursor{.is_in_delayed = true}),
                           .needs_bodies = false});
  std::uint64_t matched = 0;
  while (scan.has_more()) {
    // Pause only after a match, so that a cursor proves that the queue was not empty.
    if (matched > 0 && session.must_pause()) {
      cursor = scan.cursor();
      return FilterReach::kUndecided;
    }
    SEGUE_ASSIGN_OR_RETURN(matches, scan.next(UINT64_MAX));
    matched += matches.messages.size();
    if (matched < scan.scanned()) return FilterReach::kSome;
  }
  return matched > 0 || cursor ? FilterReach::kEverything : FilterReach::kSome;
}

}  // namespace segue
