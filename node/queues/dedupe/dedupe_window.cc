#include "node/queues/dedupe/dedupe_window.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>
#include <string>

#include "common/base/bytes.h"
#include "common/base/checksum.h"
#include "common/messages/message_ids.h"

namespace segue::node {

namespace {

/// A message id is stored as two 64-bit hashes. This is the seed of the second hash.
constexpr std::uint64_t kHighSeed = 0x9e3779b97f4a7c15;
/// The size of one message id in a checkpoint: its two hashes and a timestamp, each little-endian.
constexpr std::size_t kStoredBytes = 24;

}  // namespace

DedupeId DedupeId::of(std::string_view text) {
  return {xxh3_64(text), xxh3_64(text, kHighSeed)};
}

DedupeWindow::~DedupeWindow() {
  memory_.remove(bytes());
}

std::uint64_t DedupeWindow::bytes() const {
  return order_.size() * kEntryBytes;
}

void DedupeWindow::set_limits(const DedupeLimits& limits, std::int64_t now_ms) {
  limits_ = limits;
  if (!limits.any()) return clear();
  while (order_.size() > limits_.max_entries) forget_oldest();
  forget_old(now_ms, std::numeric_limits<std::size_t>::max());
}

bool DedupeWindow::contains(const DedupeId& id, std::int64_t now_ms) const {
  if (!proposed_.empty() && proposed_.contains(id)) return true;
  const Times& times = part_of(id);
  const auto found = times.find(id);
  return found != times.end() && !is_expired(found->second, now_ms);
}

void DedupeWindow::end_proposed(const DedupeId& id) {
  const auto found = proposed_.find(id);
  if (found != proposed_.end() && --found->second == 0) proposed_.erase(found);
}

void DedupeWindow::add(const DedupeId& id, std::int64_t time_ms) {
  if (!limits_.any()) return;
  std::int64_t& time = part_of(id).try_emplace(id, time_ms).first->second;
  time = std::max(time, time_ms);
  order_.push_back({id, time_ms});
  memory_.add(kEntryBytes);
  while (order_.size() > limits_.max_entries) forget_oldest();
}

void DedupeWindow::forget_oldest() {
  const Entry oldest = order_.front();
  order_.pop_front();
  memory_.remove(kEntryBytes);
  Times& times = part_of(oldest.id);
  const auto found = times.find(oldest.id);
  // Keep the id if it was enqueued again later.
  if (found != times.end() && found->second <= oldest.time_ms) times.erase(found);
}

void DedupeWindow::forget_old(std::int64_t now_ms, std::size_t limit) {
  for (std::size_t i = 0; i < limit && !order_.empty(); ++i) {
    if (!is_expired(order_.front().time_ms, now_ms)) return;
    forget_oldest();
  }
}

void DedupeWindow::forget(std::uint64_t count) {
  for (; count > 0 && !order_.empty(); --count) {
    evicted_through_ms_ = order_.front().time_ms;
    forget_oldest();
  }
}

std::uint64_t DedupeWindow::shortfall_ms(std::int64_t now_ms) const {
  if (evicted_through_ms_ == 0 || is_expired(evicted_through_ms_, now_ms)) return 0;
  return static_cast<std::uint64_t>(evicted_through_ms_ + limits_.window_ms - now_ms);
}

void DedupeWindow::clear() {
  memory_.remove(bytes());
  order_.clear();
  for (Times& times : parts_) times.clear();
}

// ---- Checkpoints

void DedupeWindow::save(v1::DedupeState& state) const {
  state.set_window_ms(limits_.window_ms);
  state.set_max_entries(limits_.max_entries);
  std::string& entries = *state.mutable_entries();
  entries.resize(order_.size() * kStoredBytes);
  char* to = entries.data();
  for (const Entry& entry : order_) {
    store_le(to, entry.id.low);
    store_le(to + 8, entry.id.high);
    store_le(to + 16, static_cast<std::uint64_t>(entry.time_ms));
    to += kStoredBytes;
  }
}

Status DedupeWindow::restore(const v1::DedupeState& state) {
  const std::string& entries = state.entries();
  if (state.window_ms() <= 0 || entries.size() % kStoredBytes != 0) {
    return Status(
        Code::kCorruption,
        fmt::format(
            "invalid deduplication window in checkpoint: duration {} ms, {} bytes of entries",
            state.window_ms(), entries.size()));
  }
  limits_ = {state.window_ms(), state.max_entries()};
  for (std::size_t at = 0; at < entries.size(); at += kStoredBytes) {
    const char* const entry = entries.data() + at;
    add({load_le<std::uint64_t>(entry), load_le<std::uint64_t>(entry + 8)},
        static_cast<std::int64_t>(load_le<std::uint64_t>(entry + 16)));
  }
  return {};
}

// ---- Batch filtering

DedupeIds::DedupeIds(const MessageBatch& batch) : ids_(batch.distinct_headers().size()) {
  for (std::size_t i = 0; i < ids_.size(); ++i) {
    const std::string_view text = find_deduplication_id(batch.distinct_headers()[i]);
    if (text.empty() || is_moved(batch.distinct_headers()[i])) continue;
    ids_[i] = DedupeId::of(text);
    any_ = true;
  }
}

void DedupeFilter::take_out(const DedupeWindow& window, const DedupeIds& ids,
                            const MessageBatch& batch, std::int64_t now_ms,
                            std::vector<std::uint32_t>& positions) {
  if (!ids.any()) return;
  const auto count =
      positions.empty() ? batch.count() : static_cast<std::uint32_t>(positions.size());
  std::unordered_map<DedupeId, std::uint32_t, DedupeHash> first_seen;
  std::vector<std::uint32_t> kept;
  for (std::uint32_t i = 0; i < count; ++i) {
    const std::uint32_t position = positions.empty() ? i : positions[i];
    const DedupeId* const id = ids.of(batch, position);
    if (id != nullptr && window.contains(*id, now_ms)) {
      known_.push_back(position);
      continue;
    }
    if (id != nullptr) {
      const auto [first, added] = first_seen.try_emplace(*id, position);
      if (!added) {
        repeats_.push_back({position, first->second});
        continue;
      }
    }
    kept.push_back(position);
  }
  any_left_ = !kept.empty();
  if (kept.size() < count) positions = std::move(kept);
}

void DedupeFilter::add_duplicates(std::vector<std::uint32_t>& positions) const {
  positions.insert(positions.end(), known_.begin(), known_.end());
  for (const Repeat& repeat : repeats_) positions.push_back(repeat.position);
}

void DedupeFilter::add_repeats(std::vector<std::uint32_t>& refused) {
  const std::size_t before = refused.size();
  std::erase_if(repeats_, [&](const Repeat& repeat) {
    if (!std::binary_search(refused.begin(), refused.begin() + static_cast<std::ptrdiff_t>(before),
                            repeat.of)) {
      return false;
    }
    refused.push_back(repeat.position);
    return true;
  });
  std::sort(refused.begin(), refused.end());
}

}  // namespace segue::node
