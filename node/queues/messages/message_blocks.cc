#include "node/queues/messages/message_blocks.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "common/base/check.h"

namespace segue::node {

namespace {

/// The memory that one block of messages uses for bookkeeping, excluding message bodies.
constexpr std::uint64_t kBlockBytes = 80;
/// Limits one expiry scan to a few milliseconds.
constexpr std::uint64_t kMaxExaminedPerScan = 1u << 17;
constexpr std::size_t kMinDeadBlocksToCompact = 64;

}  // namespace

std::uint64_t MessageBlocks::Block::bytes() const {
  return batch ? batch->body_bytes(begin, count) + kBlockBytes : 0;
}

std::size_t MessageBlocks::find(Sequence from) const {
  if (blocks_.empty() || blocks_.front().last() >= from) return 0;
  if (blocks_.back().last() < from) return blocks_.size();
  const auto at = std::partition_point(blocks_.begin(), blocks_.end(),
                                       [&](const Block& block) { return block.last() < from; });
  return static_cast<std::size_t>(at - blocks_.begin());
}

void MessageBlocks::append(MessageRun run) {
  SEGUE_CHECK(run.count > 0 && (blocks_.empty() || blocks_.back().last() < run.first));
  blocks_.push_back(
      {run.first, std::move(run.batch), run.begin, run.count, run.count, {}, run.arrived_ms});
  memory_bytes_ += blocks_.back().bytes();
}

void MessageBlocks::insert(const MessageRun& run) {
  MessageRun remaining = run;
  while (remaining.count > 0) {
    const std::size_t at = find(remaining.first);
    if (at == blocks_.size()) return append(std::move(remaining));
    if (blocks_[at].first <= remaining.first) {
      // Skip the sequences that this block already covers.
      const std::uint64_t covered = blocks_[at].last().value - remaining.first.value + 1;
      if (covered >= remaining.count) return;
      const auto skip = static_cast<std::uint32_t>(covered);
      remaining = remaining.part(skip, remaining.count - skip);
      continue;
    }
    const std::uint64_t room = blocks_[at].first.value - remaining.first.value;
    const auto length = static_cast<std::uint32_t>(std::min<std::uint64_t>(room, remaining.count));
    Block block{remaining.first,     remaining.batch, remaining.begin, length, length, {},
                remaining.arrived_ms};
    memory_bytes_ += block.bytes();
    blocks_.insert(blocks_.begin() + static_cast<std::ptrdiff_t>(at), std::move(block));
    remaining = remaining.part(length, remaining.count - length);
  }
}

void MessageBlocks::truncate(Sequence last) {
  if (blocks_.empty() || blocks_.back().last() <= last) return;
  Block& block = blocks_.back();
  SEGUE_CHECK(block.first <= last);
  memory_bytes_ -= block.bytes();
  block.count = static_cast<std::uint32_t>(last.value - block.first.value + 1);
  memory_bytes_ += block.bytes();
}

MessageBlocks::Settled MessageBlocks::settle(NumberRange range, Sequence counted_after) {
  Settled settled;
  for (std::size_t i = find(Sequence{range.first}); i < blocks_.size(); ++i) {
    Block& block = blocks_[i];
    if (block.first.value > range.last) break;
    if (!block.batch) continue;
    settle_in(block, std::max(block.first, Sequence{range.first}),
              std::min(block.last(), Sequence{range.last}), counted_after, settled);
  }
  sweep();
  return settled;
}

void MessageBlocks::settle_in(Block& block, Sequence low, Sequence high, Sequence counted_after,
                              Settled& settled) {
  if (block.settled || (low != block.first && high != block.last())) {
    return set_bits(block, low, high, counted_after, settled);
  }
  const auto cut = static_cast<std::uint32_t>(high.value - low.value + 1);
  const std::uint32_t at = block.begin + static_cast<std::uint32_t>(low.value - block.first.value);
  settled.messages += cut;
  if (low > counted_after) {
    settled.body_bytes += block.batch->body_bytes(at, cut);
  } else if (high > counted_after) {
    const auto skip = static_cast<std::uint32_t>(counted_after.value - low.value + 1);
    settled.body_bytes += block.batch->body_bytes(at + skip, cut - skip);
  }
  if (cut == block.count) return release_block(block);
  memory_bytes_ -= block.batch->body_bytes(at, cut);
  if (low == block.first) {
    block.first = block.first.next(cut);
    block.begin += cut;
  }
  block.count -= cut;
  block.live = block.count;
}

void MessageBlocks::set_bits(Block& block, Sequence low, Sequence high, Sequence counted_after,
                             Settled& settled) {
  if (!block.settled) {
    block.settled = std::make_unique<std::uint64_t[]>((block.count + 63) / 64);
  }
  for (Sequence sequence = low; sequence <= high; sequence = sequence.next()) {
    const auto at = static_cast<std::uint32_t>(sequence.value - block.first.value);
    if (block.is_settled(at)) continue;
    block.settled[at / 64] |= std::uint64_t{1} << (at % 64);
    --block.live;
    ++settled.messages;
    if (sequence > counted_after) settled.body_bytes += block.batch->body_size(block.begin + at);
  }
  if (block.live == 0) release_block(block);
}

void MessageBlocks::release_block(Block& block) {
  memory_bytes_ -= block.bytes();
  block.batch.reset();
  block.settled.reset();
  block.live = 0;
  ++dead_;
}

void MessageBlocks::sweep() {
  if (dead_ == 0) return;
  while (!blocks_.empty() && !blocks_.front().batch) {
    blocks_.pop_front();
    --dead_;
  }
  while (!blocks_.empty() && !blocks_.back().batch) {
    blocks_.pop_back();
    --dead_;
  }
  if (dead_ > kMinDeadBlocksToCompact && dead_ > blocks_.size() / 2) {
    std::erase_if(blocks_, [](const Block& block) { return !block.batch; });
    dead_ = 0;
  }
}

std::optional<MessageRun> MessageBlocks::first_run(Sequence from, Sequence through) const {
  for (std::size_t i = find(from); i < blocks_.size(); ++i) {
    const Block& block = blocks_[i];
    if (block.first > through) return std::nullopt;
    if (!block.batch) continue;
    const Sequence low = std::max(block.first, from);
    const Sequence high = std::min(block.last(), through);
    auto at = static_cast<std::uint32_t>(low.value - block.first.value);
    auto end = static_cast<std::uint32_t>(high.value - block.first.value) + 1;
    if (block.settled) {
      while (at < end && block.is_settled(at)) ++at;
      if (at == end) continue;
      std::uint32_t live_end = at + 1;
      while (live_end < end && !block.is_settled(live_end)) ++live_end;
      end = live_end;
    }
    return MessageRun{block.first.next(at), block.batch, block.begin + at, end - at,
                      block.arrived_ms};
  }
  return std::nullopt;
}

void MessageBlocks::live_runs(const Block& block, Sequence low, Sequence high,
                              std::vector<MessageRun>& runs) {
  auto at = static_cast<std::uint32_t>(low.value - block.first.value);
  const auto end = static_cast<std::uint32_t>(high.value - block.first.value) + 1;
  while (at < end) {
    if (block.is_settled(at)) {
      ++at;
      continue;
    }
    std::uint32_t live_end = block.settled ? at + 1 : end;
    while (live_end < end && !block.is_settled(live_end)) ++live_end;
    runs.push_back(
        {block.first.next(at), block.batch, block.begin + at, live_end - at, block.arrived_ms});
    at = live_end;
  }
}

Sequence MessageBlocks::collect(Sequence after, Sequence through, std::uint64_t max_bytes,
                                std::vector<MessageRun>& runs) const {
  Sequence examined = after;
  std::uint64_t bytes = 0;
  for (std::size_t i = find(after.next()); i < blocks_.size() && bytes < max_bytes; ++i) {
    const Block& block = blocks_[i];
    if (block.first > through) break;
    examined = std::min(block.last(), through);
    if (!block.batch) continue;
    const std::size_t before = runs.size();
    live_runs(block, std::max(block.first, after.next()), examined, runs);
    // Count the block towards `max_bytes` only if it contributed a message.
    if (runs.size() > before) bytes += block.bytes();
  }
  return examined;
}

std::uint64_t MessageBlocks::body_bytes(Sequence after, Sequence through) const {
  std::vector<MessageRun> runs;
  for (std::size_t i = find(after.next()); i < blocks_.size(); ++i) {
    const Block& block = blocks_[i];
    if (block.first > through) break;
    if (!block.batch) continue;
    live_runs(block, std::max(block.first, after.next()), std::min(block.last(), through), runs);
  }
  std::uint64_t bytes = 0;
  for (const MessageRun& run : runs) bytes += run.body_bytes();
  return bytes;
}

std::uint64_t MessageBlocks::count_messages(Sequence after) const {
  std::uint64_t count = 0;
  for (const Block& block : blocks_) count += block.first > after ? block.live : 0;
  return count;
}

std::uint64_t MessageBlocks::overhead_bytes(Sequence after) const {
  std::uint64_t bytes = 0;
  for (auto block = blocks_.rbegin(); block != blocks_.rend() && block->first > after; ++block) {
    if (block->batch) bytes += block->live * block->batch->overhead_per_message();
  }
  return bytes;
}

Sequence MessageBlocks::block_after(Sequence from, std::uint64_t bytes) const {
  std::uint64_t seen = 0;
  for (std::size_t i = find(from); i < blocks_.size(); ++i) {
    const Block& block = blocks_[i];
    if (block.first >= from && seen >= bytes) return block.first;
    seen += block.bytes();
  }
  return blocks_.empty() ? from : blocks_.back().last().next();
}

Sequence MessageBlocks::block_start(Sequence sequence) const {
  const std::size_t at = find(sequence);
  return at < blocks_.size() ? std::min(blocks_[at].first, sequence) : sequence;
}

std::uint64_t MessageBlocks::evict(NumberRange range) {
  std::size_t first = find(Sequence{range.first});
  if (first < blocks_.size() && blocks_[first].first.value < range.first) ++first;
  std::uint64_t freed = 0;
  std::size_t end = first;
  for (; end < blocks_.size() && blocks_[end].last().value <= range.last; ++end) {
    freed += blocks_[end].bytes();
    if (!blocks_[end].batch) --dead_;
  }
  blocks_.erase(blocks_.begin() + static_cast<std::ptrdiff_t>(first),
                blocks_.begin() + static_cast<std::ptrdiff_t>(end));
  memory_bytes_ -= freed;
  sweep();
  return freed;
}

void MessageBlocks::scan_block(const Block& block, Sequence from, const ExpiryState& expiry,
                               std::int64_t now_ms, Expired& expired) {
  const bool uniform =
      !block.batch->can_expire() && !expiry.rule().changes_between(block.first, block.last());
  block.next_expiry_ms = kNever;
  const auto skip = from > block.first ? static_cast<std::uint32_t>(from.value - block.first.value)
                                       : std::uint32_t{0};
  // If this scan skips the block's first messages, their expiry times remain unknown. Mark the
  // block as due, so that the next scan examines it again.
  if (skip > 0 && !uniform) block.next_expiry_ms = 0;
  std::uint32_t at = skip;
  while (at < block.count) {
    if (block.is_settled(at)) {
      ++at;
      continue;
    }
    ++expired.examined;
    const Sequence sequence = block.first.next(at);
    const std::int64_t message_ttl_ms =
        expiry.rule().effective(block.batch->expiration(block.begin + at));
    std::uint32_t end = at + 1;
    // Without per-message TTLs, all messages in a block expire together.
    if (uniform && !block.settled) end = block.count;
    if (expiry.has_expired(sequence, block.arrived_ms, message_ttl_ms, now_ms)) {
      const std::uint64_t last = sequence.value + (end - at) - 1;
      if (!expired.ranges.empty() && expired.ranges.back().last + 1 == sequence.value) {
        expired.ranges.back().last = last;
      } else {
        expired.ranges.push_back({sequence.value, last});
      }
    } else {
      block.next_expiry_ms =
          std::min(block.next_expiry_ms, expiry_time(block.arrived_ms, message_ttl_ms));
    }
    at = end;
  }
}

MessageBlocks::Expired MessageBlocks::find_expired(Sequence from, const ExpiryState& expiry,
                                                   std::int64_t now_ms,
                                                   std::size_t max_ranges) const {
  Expired expired;
  expired.scanned_through = highest();
  for (std::size_t i = find(from); i < blocks_.size(); ++i) {
    const Block& block = blocks_[i];
    if (expired.ranges.size() >= max_ranges || expired.examined >= kMaxExaminedPerScan) {
      expired.scanned_through = Sequence{block.first.value - 1};
      expired.more = true;
      return expired;
    }
    ++expired.examined;
    if (!block.batch) continue;
    const std::int64_t queue_due_ms =
        expiry_time(block.arrived_ms, expiry.rule().shortest_ttl(block.first, block.last()));
    if (std::min(queue_due_ms, block.next_expiry_ms) <= now_ms) {
      scan_block(block, from, expiry, now_ms, expired);
    }
    if (queue_due_ms > now_ms) {
      expired.next_ms = std::min({expired.next_ms, queue_due_ms, block.next_expiry_ms});
    }
  }
  return expired;
}

void MessageBlocks::schedule_expiry_rescan(NumberRange range) {
  for (std::size_t i = find(Sequence{range.first}); i < blocks_.size(); ++i) {
    if (blocks_[i].first.value > range.last) return;
    blocks_[i].next_expiry_ms = 0;
  }
}

}  // namespace segue::node
