#include "node/shards/delivery/stream_reader.h"

#include <algorithm>
#include <functional>
#include <optional>
#include <utility>

namespace segue::node {

namespace {

/// Continues the binary search for the cursor's start time. Returns kRetryLater if it waits for the
/// disk.
Step find_start(StreamCache& cache, const Queue& stream, StreamCursor& cursor) {
  for (Sequence& end = *cursor.search_end; cursor.next < end;) {
    const Sequence middle = cursor.next.next((end.value - cursor.next.value) / 2);
    const std::optional<MessageRun> run = cache.find(stream, middle, StreamCache::Access::kRandom);
    if (!run) return Step::kRetryLater;
    if (run->count == 0 || run->arrived_ms >= cursor.terms.time_ms()) {
      end = middle;
    } else {
      cursor.next = std::min(run->last().next(), end);
    }
  }
  cursor.search_end.reset();
  return Step::kDone;
}

/// Returns a cursor at the start that `terms` specify.
StreamCursor cursor_at_start(const Queue& stream, const v1::StreamTerms& terms) {
  const Sequence end = stream.messages.window().end();
  if (terms.has_offset()) return {terms, sequence_at(terms.offset())};
  if (terms.has_time_ms()) return {terms, Sequence{1}, end};
  return {terms, terms.last() && end > Sequence{1} ? Sequence{end.value - 1} : end};
}

}  // namespace

StreamCursor open_cursor(const Queue& stream, const v1::StreamTerms& terms) {
  const auto stored = stream.positions->find(terms.reader());
  if (stored == stream.positions->end()) return cursor_at_start(stream, terms);
  StreamCursor cursor =
      terms.resumes() ? cursor_at_start(stream, terms) : StreamCursor{terms, stored->second};
  cursor.stored = stored->second;
  if (terms.pin().first() != 0) {
    cursor.pins.add({Sequence{terms.pin().first()}, Sequence{terms.pin().last()}});
  } else if (!terms.has_pin() && cursor.stored < cursor.next) {
    // The reader may still have unprocessed deliveries from before a failure, which this node does
    // not know. It is past them once it processes a new one.
    cursor.pins.add({cursor.stored, cursor.next});
  }
  return cursor;
}

StreamRead read_stream(StreamCache& cache, const Queue& stream, StreamCursor& cursor,
                       std::uint32_t limit, ScanBudget& scans) {
  // Skip the messages that retention has removed. The lane's cursor marks the oldest remaining
  // message, but is not advanced once the stream is empty.
  const LaneMessages& messages = stream.messages;
  cursor.next =
      std::max(cursor.next, messages.ready() > 0 ? messages.cursor() : messages.window().end());
  if (cursor.search_end && find_start(cache, stream, cursor) == Step::kRetryLater) return {};
  std::optional<MessageRun> run = cache.find(stream, cursor.next, StreamCache::Access::kSequential);
  if (!run || run->count == 0) return {};
  run->count = std::min(run->count, limit);
  std::uint32_t filtered = 0;
  if (!cursor.terms.filters().empty()) {
    const auto matches = [&](std::string_view header) { return cursor.matches(header); };
    filtered = scans.count_while(*run, std::not_fn(matches));
    run = run->part(filtered, run->count - filtered);
    run->count = scans.count_while(*run, matches);
  }
  cursor.next = run->first;
  return {*std::move(run), filtered};
}

}  // namespace segue::node
