#include "node/shards/host/queue_browse.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>

#include "node/base/status_error.h"

namespace segue::node {

namespace {

constexpr std::uint64_t kDefaultPageBytes = 1u << 20;
constexpr std::uint64_t kMaxPageBytes = 8u << 20;
constexpr int kLanesShift = BrowsePage::kLanesShift;

/// Returns `runs` without expired messages, pending dead letters, and replaced messages whose
/// removal has not committed yet.
std::vector<MessageRun> visible_runs(const Lane& lane, const std::vector<MessageRun>& runs,
                                     std::int64_t now_ms) {
  const LaneMessages& messages = lane.messages;
  auto visible = messages.dead().without_dead(messages.expiry().without_expired(runs, now_ms));
  if (!lane.last_values) return visible;
  for (const MessageRun& run : std::exchange(visible, {})) {
    BatchKeys keys(run.batch.get());
    for (std::uint32_t i = 0; i < run.count; ++i) {
      const auto key =
          LastValueIndex::key_of(*lane.queue_settings().key_source, keys, run.begin + i);
      const LastValueIndex::Value* const newest = lane.last_values->find(key);
      if (newest != nullptr ? newest->sequence == run.first.next(i)
                            : key.empty() && !LastValueIndex::is_removal(*run.batch, run.begin + i))
        visible.push_back(run.part(i, 1));
    }
  }
  return visible;
}

}  // namespace

void QueueBrowse::on_browse(PeerId peer, std::uint64_t request_id, const Queue& queue,
                            const v1::Browse& browse, std::uint64_t generation) {
  const std::uint64_t wanted = browse.max_bytes() == 0 ? kDefaultPageBytes : browse.max_bytes();
  Page page{peer,
            request_id,
            queue.messages.id(),
            Sequence{browse.after() & kBrowseSequenceMask},
            std::min(wanted, kMaxPageBytes),
            generation};
  page.omits_bodies = browse.omits_bodies();
  if (browse.keys_case() != v1::Browse::KEYS_NOT_SET) return by_key_.on_browse(page, queue, browse);
  if (browse.delayed()) {
    page.delayed = true;
    if (queue.delay_lane == nullptr) return replies_.send(page, {}, browse.after(), false);
    page.queue = queue.delay_lane->messages.id();
    return read(page, *queue.delay_lane);
  }
  // Messages that a quorum queue has stored with a high priority outlast a change of its settings.
  std::uint64_t top = queue.settings.kind.max_priority;
  if (queues_.find(lane_id(queue.messages.id(), 1)) != nullptr)
    top = std::max<std::uint64_t>(top, 1);
  const std::uint64_t last = queue.fair_lanes().empty() ? top : top + kFairLanes;
  for (std::uint64_t before = browse.after() >> kLanesShift; before <= last; ++before) {
    page.queue = lane_id(queue.messages.id(),
                         before <= top ? top - before : kFirstFairLane + before - top - 1);
    page.lanes_before = before;
    page.more_lanes = before < last;
    if (const Lane* lane = queues_.find(page.queue)) return read(page, *lane);
    page.after = Sequence{0};
  }
  replies_.send(page, {}, browse.after(), false);
}

void QueueBrowse::read(const Page& page, const Lane& lane) {
  const Sequence written = lane.messages.window().written_through();
  if (page.after >= written) return read_memory(page, lane);
  damage_.load(page.queue, page.after.next(), written, page.max_bytes,
               [this, page, written](const Result<storage::LoadedMessages>& result) {
                 loaded(page, written, result);
               });
}

void QueueBrowse::loaded(Page page, Sequence wanted,
                         const Result<storage::LoadedMessages>& result) {
  const Lane* const lane = queues_.find_any(page.queue);
  if (lane == nullptr) return replies_.fail(page, Status(Code::kNotFound, "the queue was deleted"));
  if (!result.is_ok()) return replies_.fail(page, result.status());
  const Sequence through = std::min(result->scanned_through, wanted);
  const auto runs = visible_runs(*lane, result->runs, clock_.wall_ms);
  if (!runs.empty()) return finish_page(page, runs, through, lane->messages, result->corrupt);
  page.corrupt += result->corrupt.size();
  // This read found no messages to show, so another read follows. Fail if the position did not
  // advance, because the same read would repeat forever.
  if (through <= page.after) {
    return replies_.fail(
        page,
        Status(
            Code::kInternalError,
            fmt::format(
                "expected messages after sequence {} in the queue's segment files, but found none",
                page.after.value)));
  }
  page.after = through;
  read(page, *lane);
}

void QueueBrowse::read_memory(const Page& page, const Lane& lane) {
  const LaneMessages& messages = lane.messages;
  std::vector<MessageRun> runs;
  Sequence through = page.after;
  // Scan chunk by chunk until one has messages to show.
  do {
    runs.clear();
    through = std::max(through, messages.window().collect(through, page.max_bytes, runs));
    runs = visible_runs(lane, runs, clock_.wall_ms);
  } while (runs.empty() && through < messages.window().applied_through());
  finish_page(page, runs, through, messages);
}

void QueueBrowse::finish_page(Page page, const std::vector<MessageRun>& runs, Sequence through,
                              const LaneMessages& messages, const std::vector<Sequence>& corrupt) {
  const std::vector<MessageRun> kept = replies_.fitting(page, runs);
  // Report the position of the last message returned, so the client can resume from it.
  if (!kept.empty()) through = kept.back().last();
  // Corrupt messages after this page are counted on a later page.
  page.corrupt += static_cast<std::uint64_t>(
      std::count_if(corrupt.begin(), corrupt.end(), [&](Sequence at) { return at <= through; }));
  const bool more_here = through < messages.window().applied_through();
  page.following = more_here ? messages.window().applied_through().value - through.value : 0;
  const std::uint64_t position = kept.empty() && page.more_lanes && !more_here
                                     ? (page.lanes_before + 1) << kLanesShift
                                     : page.lanes_before << kLanesShift | through.value;
  replies_.send(page, kept, position, more_here || page.more_lanes);
}

}  // namespace segue::node
