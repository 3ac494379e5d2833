#include "node/shards/delivery/group_reader.h"

#include <algorithm>
#include <utility>

namespace segue::node {

namespace {

/// How many messages to examine at a time when searching for one whose message group is available.
constexpr std::uint32_t kGroupScanMessages = 256;

}  // namespace

GroupReader::Next GroupReader::next_for(Lane& lane, Consumer& consumer, std::uint32_t limit,
                                        std::uint64_t room) {
  return next(lane, consumer, limit, room, Mode::kPush);
}

LaneMessages::Next GroupReader::next_for_get(Lane& lane, Consumer& consumer) {
  return next(lane, consumer, 1, 0, Mode::kGet).next;
}

Consumer* GroupReader::recipient_of(const Lane& lane, MessageGroups::Key key, Consumer& consumer,
                                    Mode mode) {
  const MessageGroups::Claim claim = lane.groups->claim(key);
  if (claim.waits) return nullptr;
  if (claim.owner == nullptr || claim.owner == &consumer) return &consumer;
  return mode == Mode::kPush && claim.owner->in_ring() ? claim.owner : nullptr;
}

void GroupReader::admit(Next& next, std::uint64_t room, Mode mode) {
  MessageRun& run = next.next.run;
  if (mode == Mode::kGet) return;
  run.count = deliverable_count(run, room);
  run.count = next.recipient->admits(run);
}

void GroupReader::truncate_to_recipient(const Lane& lane, Next& next, Consumer& consumer,
                                        Mode mode) {
  MessageRun& run = next.next.run;
  const bool takes_each_key_once = next.recipient != nullptr && !next.recipient->no_ack() &&
                                   lane.groups->is_strict_for(*next.recipient);
  const auto has_same_recipient = [&](std::string_view header) {
    const MessageGroups::Key key = lane.queue_settings().key_source->hash(header);
    if (takes_each_key_once && key != MessageGroups::kNoGroup &&
        std::ranges::find(keys_, key) != keys_.end())
      return false;
    if (key != keys_.back() && recipient_of(lane, key, consumer, mode) != next.recipient)
      return false;
    keys_.push_back(key);
    return true;
  };
  run.count = 1 + scans_.count_while(run.part(1, run.count - 1), has_same_recipient);
}

void GroupReader::learn_keys(Lane& lane, MessageRun run) {
  LaneMessages& messages = lane.messages;
  run.count = scans_.afford(run);
  for (std::uint32_t i = 0; i < run.count; ++i) {
    const Sequence sequence = run.first.next(i);
    const bool is_in_backoff = messages.is_in_backoff(sequence);
    if (!is_in_backoff && !messages.requeued().contains(sequence.value)) continue;
    const std::string_view header = run.batch->header(run.begin + i);
    lane.groups->learn(lane.queue_settings().key_source->hash(header), sequence, is_in_backoff);
  }
  messages.end_unkeyed({run.first.value, run.last().value});
}

GroupReader::Next GroupReader::next(Lane& lane, Consumer& consumer, std::uint32_t limit,
                                    std::uint64_t room, Mode mode) {
  MessageGroups& groups = *lane.groups;
  Shard& shard = shards_.of(lane);
  while (!scans_.exhausted()) {
    keys_.clear();
    if (groups.must_learn(lane.messages.first_unkeyed())) {
      LaneMessages::Next unkeyed = lane.messages.next_unkeyed(kGroupScanMessages);
      if (unkeyed.wait != LaneMessages::Wait::kNothing) return {std::move(unkeyed)};
      learn_keys(lane, std::move(unkeyed.run));
      continue;
    }
    // Messages that were requeued, or skipped because their group was busy, are older than the rest
    // of the queue. Try them first.
    if (const Sequence known = groups.first_for(consumer); known > Sequence{0}) {
      Next found{shard.settler.next_at(lane, known, groups.run_length(consumer, known, limit)),
                 &consumer};
      if (found.next.wait == LaneMessages::Wait::kEmpty) {
        groups.on_removed({known.value, known.value});  // the message was discarded as corrupt
        continue;
      }
      if (found.next.wait != LaneMessages::Wait::kNothing) return found;
      found.next.run.count = scans_.afford(found.next.run);  // the frame lists their keys
      keys_.assign(found.next.run.count, groups.key_at(known));
      admit(found, room, mode);
      return found;
    }
    if (mode == Mode::kGet ? groups.is_full() : groups.has_enough()) return {};
    Next found{shard.settler.next(lane, kGroupScanMessages)};
    MessageRun& run = found.next.run;
    if (found.next.wait != LaneMessages::Wait::kNothing) return found;
    // The search may have passed a message in backoff whose key is not known yet.
    if (lane.messages.next_unkeyed(1).wait != LaneMessages::Wait::kEmpty) continue;
    scans_.afford(run.part(0, 1));
    const std::string_view key =
        lane.queue_settings().key_source->find(run.batch->header(run.begin));
    keys_.push_back(KeySource::hash_of(key));
    found.recipient = recipient_of(lane, keys_[0], consumer, mode);
    if (found.recipient != nullptr) {
      run.count = std::min(run.count, limit);
      admit(found, room, mode);
      if (run.count > 0) truncate_to_recipient(lane, found, consumer, mode);
      return found;
    }
    truncate_to_recipient(lane, found, consumer, mode);
    lane.messages.skip(run);
    for (std::uint32_t i = 0; i < run.count; ++i) groups.defer(keys_[i], run.first.next(i));
    groups.note_crowding(keys_[0], key);
    // This Get request could not take these messages. Schedule a delivery, so that the queue's
    // consumers can receive them.
    if (mode == Mode::kGet) shard.settler.wake(lane);
  }
  return {{LaneMessages::Wait::kBusy, {}}};
}

void GroupReader::on_delivered(Lane& lane, Consumer& consumer, const MessageRun& run) {
  for (std::uint32_t i = 0; i < run.count; ++i) {
    lane.groups->deliver(consumer, keys_[i], run.first.next(i));
  }
}

}  // namespace segue::node
