#include "node/cluster/transfer/shard_sender.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "node/cluster/transfer/transfer_encoding.h"

namespace segue::node {
namespace {

constexpr std::uint64_t kMaxTransferFrameBytes = 1 << 20;
constexpr std::uint64_t kMinTransferFrameBytes = 4 << 10;
// Under a low rate limit, chunks shrink so that progress stays visible.
constexpr std::uint64_t kMinChunksPerSecond = 10;
// How much lost time the rate limit lets a transfer make up for.
constexpr Duration kRateBurst = std::chrono::milliseconds(100);
// The least time that a copy waits for progress. A checkpoint or an install is slow on a busy disk.
constexpr std::chrono::seconds kCopyStallLimit{60};

NodeLink::Options link_to_target(NodeLink::Options link, const ShardSender::Options& target) {
  link.node_id = target.node;
  link.endpoint = target.endpoint;
  link.hello.set_kind(v1::PEER_KIND_TRANSFER);
  return link;
}

/// Returns a frame that the target handles only once its catalog has reached `position`.
v1::PeerFrame frame_after(CatalogPosition position) {
  v1::PeerFrame frame;
  frame.set_catalog_id(position.catalog_id);
  frame.set_catalog_index(position.index.value);
  frame.set_catalog_epoch(position.epoch);
  return frame;
}

}  // namespace

ShardSender::ShardSender(TransferContext& context, ShardId shard, const Options& options)
    : context_(context),
      shard_(shard),
      bytes_per_second_(options.bytes_per_second),
      sends_log_(options.sends_log),
      transport_(context.connect(options.endpoint)),
      link_(link_to_target(context.options.link, options), *transport_, *this, context.random,
            context.log),
      convergence_(2 * context.options.window_bytes) {}

ShardSender::~ShardSender() {
  if (has_begun()) context_.host.end_export(shard_);
  link_.close(context_.clock.now());
}

Status ShardSender::poll() {
  polled_at_ = context_.clock.now();
  // The window limits the number of answers. A failed link is not polled, so it never reconnects.
  while (link_.last_error().is_ok() && link_.poll(context_.clock.now())) {
  }
  if (target_.error_code() != 0) {
    return Status(code_from_number(target_.error_code()),
                  fmt::format("node {}: {}", node(), target_.error_text()));
  }
  if (link_.last_error().is_ok()) return {};
  return Status(Code::kShardUnavailable, link_.last_error().message());
}

void ShardSender::on_frame(v1::NodeFrame& frame, SharedBytes /*bodies*/) {
  if (!frame.has_transfer_status()) return;
  if (target_.window_bytes() == 0) {
    for (const v1::TransferStatus::StagedFile& file : frame.transfer_status().staged()) {
      staged_.push_back({file.path(), file.bytes(), file.checksum()});
      staged_bytes_ += file.bytes();
    }
  }
  frame.mutable_transfer_status()->clear_staged();
  target_ = frame.transfer_status();
  answered_at_ = context_.clock.now();
}

void ShardSender::send(v1::PeerFrame frame, const std::vector<SharedBytes>& bytes,
                       std::uint64_t cost) {
  sent_cost_ += cost;
  convergence_.on_sent(cost);
  link_.send(frame, bytes, context_.clock.now());
}

bool ShardSender::has_room() const {
  return sent_cost_ < target_.processed_bytes() +
                          std::min(target_.window_bytes(), context_.options.window_bytes);
}

Step ShardSender::offer(CatalogPosition after) {
  if (link_.is_up() && !std::exchange(offered_, true)) {
    v1::PeerFrame frame = frame_after(after);
    frame.mutable_transfer()->mutable_offer()->set_shard(shard_.value);
    frame.mutable_transfer()->mutable_offer()->set_bytes(context_.shard_bytes(shard_));
    send(std::move(frame));
  }
  return target_.window_bytes() > 0 ? Step::kDone : Step::kRetryLater;
}

void ShardSender::begin(std::uint64_t copy, CatalogPosition after) {
  v1::PeerFrame frame = frame_after(after);
  frame.mutable_transfer()->set_begin(copy);
  send(std::move(frame));
  began_ = next_chunk_at_ = context_.clock.now();
  remaining_bytes_ = std::max(context_.shard_bytes(shard_), staged_bytes_) - staged_bytes_;
  context_.host.begin_export(
      shard_, [this](storage::ReplayedRecord entry) { on_committed(std::move(entry)); });
  export_ = context_.copies.export_shard(shard_, context_.options.held_wal_bytes);
  export_->continue_from(std::exchange(staged_, {}));
}

TimePoint ShardSender::next_timer() const {
  if (next_chunk_at_ <= polled_at_) return link_.next_timer();
  return std::min(link_.next_timer(), next_chunk_at_);
}

Duration ShardSender::stalled_for() const {
  return polled_at_ - std::max({answered_at_, caught_up_at_, next_chunk_at_});
}

Status ShardSender::check_progress(std::optional<std::chrono::seconds> limit) const {
  // A checkpoint and the install report no progress. Like the copy, they take longer with every
  // file, so a fixed limit would restart the transfer of a shard with very many queues forever.
  const Duration progressed = has_begun() ? polled_at_ - stalled_for() - began_ : Duration::zero();
  const std::chrono::seconds allowed = limit.value_or(
      std::max(kCopyStallLimit, std::chrono::ceil<std::chrono::seconds>(progressed)));
  if (stalled_for() < allowed) return {};
  return Status(
      Code::kTimeout,
      fmt::format("the transfer to node {} made no progress for {} s; check the disks and "
                  "memory of both nodes",
                  node(), allowed.count()));
}

Status ShardSender::step() {
  send_more();
  // Leave out the wait for the first checkpoint, which says nothing about the speed of the copy.
  if (sent_bytes_ > 0) meter_.sample_sent(sent_bytes_, context_.clock.now());
  return failure_;
}

void ShardSender::set_rate(std::uint64_t bytes_per_second) {
  if (!first_round_ || bytes_per_second == bytes_per_second_) return;
  bytes_per_second_ = bytes_per_second;
  // Forget the wait and the speed of the old limit, which may have been far lower.
  next_chunk_at_ = std::min(next_chunk_at_, context_.clock.now());
  meter_ = {};
}

std::uint64_t ShardSender::speed() const {
  const std::uint64_t measured = meter_.bytes_per_second();
  return bytes_per_second_ > 0 ? std::min(measured, bytes_per_second_) : measured;
}

void ShardSender::send_handover(const v1::ShardHandover& handover) {
  v1::PeerFrame frame;
  frame.mutable_transfer()->set_handover(handover.SerializeAsString());
  if (frame.transfer().handover().size() <= kMaxHandoverBytes) send(std::move(frame));
}

void ShardSender::send_more() {
  if (reading_ || !failure_.is_ok() || (sent_ && !sends_log_)) return;
  if (sent_) {
    send_tail();
    if (has_room() && *sent_ < context_.host.status(shard_)->applied) read_log();
  } else if (has_room() && context_.clock.now() >= next_chunk_at_) {
    read_chunk();
  }
}

std::uint64_t ShardSender::frame_bytes() const {
  return std::clamp(context_.options.window_bytes / 4, kMinTransferFrameBytes,
                    kMaxTransferFrameBytes);
}

void ShardSender::read_chunk() {
  std::uint64_t bytes = frame_bytes();
  if (bytes_per_second_ > 0) {
    bytes = std::clamp(bytes_per_second_ / kMinChunksPerSecond, kMinTransferFrameBytes, bytes);
  }
  reading_ = true;
  export_->read(bytes, [this](const Result<storage::SnapshotChunk>& chunk) {
    reading_ = false;
    failure_ = chunk.status();
    if (chunk) send_chunk(*chunk);
    send_more();
  });
}

void ShardSender::send_chunk(const storage::SnapshotChunk& chunk) {
  v1::PeerFrame frame;
  frame.mutable_transfer()->mutable_chunk()->set_last(chunk.last);
  send(std::move(frame), {chunk.bytes}, transfer_cost(chunk.bytes));
  sent_bytes_ += chunk.bytes.size();
  remaining_bytes_ = chunk.remaining_bytes;
  final_round_ = chunk.final_round;
  if (chunk.last) sent_ = chunk.applied;
  // Limit publishers only during a later round. Between rounds nothing is sent, so the limit would
  // pause them for an entire checkpoint.
  convergence_.limit_publishers(chunk.round > 1 && chunk.remaining_bytes > 0);
  first_round_ = chunk.round <= 1;
  if (!first_round_) bytes_per_second_ = 0;
  if (bytes_per_second_ > 0) {
    next_chunk_at_ = std::max(next_chunk_at_, context_.clock.now() - kRateBurst) +
                     Duration(chunk.bytes.size() * std::nano::den / bytes_per_second_);
  }
}

void ShardSender::on_committed(storage::ReplayedRecord entry) {
  convergence_.on_logged(transfer_cost(entry));
  if (!final_round_ || !sends_log_) return;
  tail_cost_ += transfer_cost(entry);
  tail_.push_back(std::move(entry));
  // An entry that is larger than the limit stays, so that a seal need not wait for the WAL reader.
  while (tail_cost_ > context_.options.window_bytes && tail_.size() > 1) pop_tail();
}

storage::ReplayedRecord ShardSender::pop_tail() {
  storage::ReplayedRecord entry = std::move(tail_.front());
  tail_.pop_front();
  tail_cost_ -= transfer_cost(entry);
  return entry;
}

void ShardSender::send_tail() {
  while (!tail_.empty() && tail_.front().index <= *sent_) pop_tail();
  while (has_room() && !tail_.empty() && tail_.front().index == sent_->next()) {
    std::vector<storage::ReplayedRecord> entries;
    const std::uint64_t cost_before = tail_cost_;
    while (!tail_.empty() && cost_before - tail_cost_ < frame_bytes())
      entries.push_back(pop_tail());
    send_entries(entries);
  }
}

void ShardSender::read_log() {
  reading_ = true;
  export_->read_log(*sent_, context_.options.window_bytes / 2,
                    [this](const Result<std::vector<storage::ReplayedRecord>>& entries) {
                      reading_ = false;
                      failure_ = entries.status();
                      if (entries && !entries->empty()) send_entries(*entries);
                      send_more();
                    });
}

void ShardSender::send_entries(const std::vector<storage::ReplayedRecord>& entries) {
  std::uint64_t cost = 0;
  for (const storage::ReplayedRecord& entry : entries) {
    cost += transfer_cost(entry);
    sent_bytes_ += entry.command.size() + entry.bodies.size();
  }
  v1::PeerFrame frame;
  const auto bytes = encode_entries(entries, *frame.mutable_transfer()->mutable_entries());
  send(std::move(frame), bytes, cost);
  sent_ = entries.back().index;
}

}  // namespace segue::node
