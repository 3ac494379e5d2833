#include "node/shards/validated_publish.h"
#include "common/text/number_format.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <limits>
#include <string>
#include <utility>

namespace segue::node {

namespace {

constexpr std::uint64_t kHighestSeq = std::numeric_limits<std::uint64_t>::max() - 1;
// The maximum length of a producer id in bytes. It allows for a user name plus a client-chosen id.
constexpr std::size_t kMaxProducerId = 448;

Status bad_publish(const std::string& text) {
  return Status(Code::kFrameError, fmt::format("publish: {}", text));
}

Status check_targets(const v1::ShardPublish& publish, std::uint32_t count) {
  for (const v1::QueueTarget& target : publish.targets()) {
    std::uint32_t lowest = 0;
    for (const std::uint32_t position : target.messages()) {
      if (position < lowest || position >= count) {
        return bad_publish(fmt::format(
            "target queue {} names message {}; positions must be ascending and below {}",
            target.queue_id(), position, count));
      }
      lowest = position + 1;
    }
  }
  return {};
}

/// Returns the memory that the target queues need to refer to the batch: one block for each run of
/// consecutive messages. With many queues, this exceeds the size of the messages.
std::size_t reference_bytes(const v1::ShardPublish& publish) {
  std::size_t runs = 0;
  for (const v1::QueueTarget& target : publish.targets()) {
    ++runs;
    for (int i = 1; i < target.messages_size(); ++i) {
      if (target.messages(i) != target.messages(i - 1) + 1) ++runs;
    }
  }
  return runs * MemoryBudget::kBytesPerRun;
}

Status check_seqs(const v1::ShardPublish& publish, std::uint32_t count, ValidatedPublish& checked) {
  for (const v1::Range& range : publish.settled()) {
    if (range.first() > range.last() || range.last() > kHighestSeq) {
      return bad_publish(
          fmt::format("field settled has the invalid range {}..{}", range.first(), range.last()));
    }
  }
  if (publish.seqs().empty()) {
    if (publish.first_seq() > kHighestSeq - count) {
      return bad_publish(fmt::format("field first_seq is {}, too high for {}", publish.first_seq(),
                                     counted(count, "message")));
    }
    checked.seqs = {publish.first_seq(), publish.first_seq() + count - 1};
    return {};
  }
  if (static_cast<std::uint32_t>(publish.seqs_size()) != count) {
    return bad_publish(fmt::format("field seqs has {} entries for {}", publish.seqs_size(),
                                   counted(count, "message")));
  }
  checked.listed_seqs.assign(publish.seqs().begin(), publish.seqs().end());
  for (std::size_t i = 1; i < checked.listed_seqs.size(); ++i) {
    if (checked.listed_seqs[i] <= checked.listed_seqs[i - 1]) {
      return bad_publish(fmt::format("field seqs must be ascending: {} comes after {}",
                                     checked.listed_seqs[i], checked.listed_seqs[i - 1]));
    }
  }
  if (checked.listed_seqs.back() > kHighestSeq)
    return bad_publish("a number in field seqs is too high");
  checked.seqs = {checked.listed_seqs.front(), checked.listed_seqs.back()};
  return {};
}

}  // namespace

Result<ValidatedPublish> check_publish(const v1::ShardPublish& publish, SharedBytes bodies,
                                       MemoryBudget& memory) {
  if (publish.body_bytes() != bodies.size()) {
    return bad_publish(fmt::format("field body_bytes is {} but {} body bytes were received",
                                   publish.body_bytes(), bodies.size()));
  }
  if (publish.producer_id().size() > kMaxProducerId) {
    return bad_publish(fmt::format("field producer_id has {} bytes; at most {} are allowed",
                                   publish.producer_id().size(), kMaxProducerId));
  }
  // Estimate the memory that the batch needs once parsed. A message's metadata takes one or two
  // bytes on the wire, but several times that in memory.
  const std::size_t overhead = publish.batch().size() * 6 + 512 + reference_bytes(publish);
  SEGUE_ASSIGN_OR_RETURN(batch, MessageBatch::parse(SharedBytes::from(publish.batch()),
                                                    memory.track(std::move(bodies), overhead)));
  ValidatedPublish checked;
  checked.batch = std::move(batch);
  SEGUE_RETURN_IF_ERROR(check_targets(publish, checked.batch->count()));
  SEGUE_RETURN_IF_ERROR(check_seqs(publish, checked.batch->count(), checked));
  return checked;
}

std::vector<NumberRange> seq_ranges(const ValidatedPublish& publish,
                                    std::span<const std::uint32_t> positions) {
  if (positions.empty() && publish.listed_seqs.empty()) return {publish.seqs};
  std::vector<NumberRange> ranges;
  const std::size_t count = positions.empty() ? publish.batch->count() : positions.size();
  for (std::size_t i = 0; i < count; ++i) {
    const std::size_t position = positions.empty() ? i : positions[i];
    const std::uint64_t seq =
        publish.listed_seqs.empty() ? publish.seqs.first + position : publish.listed_seqs[position];
    if (!ranges.empty() && ranges.back().last + 1 == seq) {
      ranges.back().last = seq;
    } else {
      ranges.push_back({seq, seq});
    }
  }
  return ranges;
}

std::vector<std::uint32_t> fresh_positions(const v1::QueueTarget& target,
                                           const std::vector<std::uint32_t>& fresh) {
  if (target.messages().empty()) return fresh;
  std::vector<std::uint32_t> positions;
  std::set_intersection(target.messages().begin(), target.messages().end(), fresh.begin(),
                        fresh.end(), std::back_inserter(positions));
  return positions;
}

}  // namespace segue::node
