#include "node/shards/delivery/timeout_history.h"

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <iterator>

namespace segue::node {

namespace {

constexpr std::size_t kMaxQueues = 4096;
constexpr std::size_t kMaxEntriesPerQueue = 8;
/// How long a requeued message may wait for a consumer, and still be in a loop.
constexpr Duration kMaxRedeliveryWait = std::chrono::minutes(5);
/// A pool of workers postpones a message twice per second while its earlier run goes on.
constexpr Duration kMaxPostponementGap = std::chrono::seconds(5);
constexpr Duration kSweepInterval = std::chrono::seconds(1);

bool is_stale(const TimeoutHistory::Entry& entry, const Lane& lane, TimePoint now) {
  return now >= entry.expires || entry.queue_timeout != lane.queue_settings().consumer_timeout;
}

}  // namespace

void TimeoutHistory::on_timed_out(const Lane& lane, NumberRange sequences, Duration timeout,
                                  TimePoint now) {
  const QueueSettings& settings = lane.queue_settings();
  if (settings.kind.is_stream()) return;
  const QueueId id = lane.messages.id();
  if (by_queue_.size() >= kMaxQueues && !by_queue_.contains(queue_of_lane(id)))
    by_queue_.erase(by_queue_.begin());
  std::vector<Entry>& entries = by_queue_[queue_of_lane(id)];
  std::erase_if(entries, [&](const Entry& entry) { return is_stale(entry, lane, now); });

  // The later messages of the range may only have waited for the first, in the consumer's buffer.
  const Sequence sequence{sequences.first};
  auto found = std::ranges::find_if(
      entries, [&](const Entry& entry) { return entry.lane == id && entry.sequence == sequence; });
  if (found == entries.end()) {
    // Replace the newest of the rarest. If the oldest were replaced, many messages that time out in
    // turn would displace each other before any of them repeats.
    if (entries.size() == kMaxEntriesPerQueue) {
      const auto rarest =
          std::ranges::min_element(entries.rbegin(), entries.rend(), {}, &Entry::count);
      entries.erase(std::prev(rarest.base()));
    }
    found = entries.insert(entries.end(), Entry{.lane = id, .sequence = sequence});
  }
  ++found->count;
  found->timeout = timeout;
  found->queue_timeout = settings.consumer_timeout;
  const std::chrono::milliseconds backoff(
      settings.retry->backoff_ms(std::max(found->count, lane.failed_deliveries(sequence))));
  // With strict order, the next run starts only when the one that has timed out has ended.
  found->expires = now + bounded_timeout(backoff) + 3 * timeout + kMaxRedeliveryWait;
}

void TimeoutHistory::on_postponed(const Lane& lane, Sequence sequence, TimePoint now) {
  const auto found = by_queue_.find(queue_of_lane(lane.messages.id()));
  if (found == by_queue_.end()) return;
  for (Entry& entry : found->second) {
    if (entry.lane != lane.messages.id() || entry.sequence != sequence) continue;
    entry.runs_until = now + kMaxPostponementGap;
    entry.expires = std::max(entry.expires, now + entry.timeout + kMaxRedeliveryWait);
  }
}

std::optional<TimeoutHistory::Entry> TimeoutHistory::find_loop(const Queue& queue,
                                                               const QueueTable& queues,
                                                               const storage::MessageStore& disk,
                                                               TimePoint now) {
  forget_queues(queues, now);
  const auto found = by_queue_.find(queue.messages.id());
  if (found == by_queue_.end()) return std::nullopt;
  std::vector<Entry>& entries = found->second;
  std::erase_if(entries, [&](const Entry& entry) {
    const Lane* const lane = queues.find(entry.lane);
    return lane == nullptr || is_stale(entry, *lane, now) ||
           !lane->messages.first_unsettled({entry.sequence.value, entry.sequence.value}, disk);
  });
  const auto rank = [now](const Entry& entry) {
    return entry.count > 1 || now < entry.runs_until ? entry.count : 0;
  };
  const auto most = std::ranges::max_element(entries, {}, rank);
  if (most == entries.end() || rank(*most) == 0) return std::nullopt;
  return *most;
}

void TimeoutHistory::forget_queues(const QueueTable& queues, TimePoint now) {
  if (now < next_sweep_) return;
  next_sweep_ = now + kSweepInterval;
  std::erase_if(by_queue_, [&](const auto& queue) {
    return queues.find_queue(queue.first) == nullptr ||
           std::ranges::all_of(queue.second,
                               [&](const Entry& entry) { return now >= entry.expires; });
  });
}

}  // namespace segue::node
