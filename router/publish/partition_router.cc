#include "router/publish/partition_router.h"

#include <fmt/format.h>

#include <algorithm>
#include <numeric>
#include <optional>
#include <string>

#include "common/base/check.h"
#include "common/base/checksum.h"
#include "common/catalog/partitions.h"
#include "common/names/fence_key.h"
#include "router/base/errors.h"
#include "router/publish/batch_split.h"

namespace segue::router {

namespace {

/// Messages without a key change their partition after this many, so that batches stay batches.
constexpr std::uint64_t kUnkeyedBlock = 256;
constexpr Duration kResizeReviewInterval = std::chrono::milliseconds(50);

/// Returns the positions that a list of messages selects in `publish`, where an empty list selects
/// all.
std::vector<std::uint32_t> selected(const google::protobuf::RepeatedField<std::uint32_t>& messages,
                                    const PendingPublish& publish) {
  if (!messages.empty()) return {messages.begin(), messages.end()};
  std::vector<std::uint32_t> all(publish.count);
  std::iota(all.begin(), all.end(), 0);
  return all;
}

void add_refusal(PartitionedPublish& whole, QueueId queue,
                 const std::vector<std::uint32_t>& positions, const v1::Error& error) {
  v1::QueueRefusal& refusal = *whole.result.add_refusals();
  refusal.set_queue_id(queue.value);
  *refusal.mutable_error() = error;
  refusal.mutable_messages()->Add(positions.begin(), positions.end());
}

/// Returns the positions in `part.whole` of the messages that a list selects in `part`.
std::vector<std::uint32_t> in_whole(const google::protobuf::RepeatedField<std::uint32_t>& messages,
                                    const PendingPublish& part) {
  std::vector<std::uint32_t> positions = selected(messages, part);
  if (part.whole == nullptr) return positions;
  for (std::uint32_t& position : positions) position = part.position(position);
  return positions;
}

QueueId public_id(const PendingPublish& part, std::uint64_t target) {
  return part.partition_of != QueueId() ? part.partition_of : QueueId(target);
}

/// Returns a publish without targets that has the messages of `whole` at `positions`.
std::unique_ptr<PendingPublish> make_part(const PartitionedPublish& whole,
                                          std::vector<std::uint32_t> positions) {
  const PendingPublish& original = whole.original;
  auto part = std::make_unique<PendingPublish>();
  v1::ShardPublish& wire = part->wire;
  wire.set_producer_id(original.wire.producer_id());
  wire.set_producer_epoch(original.wire.producer_epoch());
  wire.set_settled_below(original.wire.settled_below());
  wire.set_skips_sync(original.wire.skips_sync());
  part->count = static_cast<std::uint32_t>(positions.size());
  part->pairs = part->count;
  wire.set_first_seq(original.seq(positions.front()));
  if (original.seq(positions.back()) - wire.first_seq() + 1 != part->count) {
    for (const std::uint32_t position : positions) wire.add_seqs(original.seq(position));
  }
  ShardPart selection;
  if (part->count < original.count) selection.positions = std::move(positions);
  PartBatch batch = batch_of(selection, whole.batch);
  wire.set_body_bytes(batch.bodies.size());
  wire.set_batch(std::move(batch.batch));
  part->bodies = std::move(batch.bodies);
  part->positions = std::move(selection.positions);
  part->cost = part->bodies.size() + kMessageCost * part->count;
  part->ledger = original.ledger;
  part->memory = part->ledger->charge_batch(
      0, sizeof(PendingPublish) + wire.batch().size() + (part->positions.empty() ? 0 : part->cost));
  part->received_at = original.received_at;
  part->when_stalled = original.when_stalled;
  part->hold = original.hold;
  return part;
}

}  // namespace

PartitionRouter::Whole PartitionRouter::make_whole(PendingPublish publish) {
  auto batch = MessageBatch::parse(SharedBytes::from(std::move(*publish.wire.mutable_batch())),
                                   publish.bodies);
  SEGUE_CHECK(batch.is_ok());
  return std::make_shared<PartitionedPublish>(
      PartitionedPublish{std::move(publish), *std::move(batch), 1});
}

void PartitionRouter::submit(std::unique_ptr<PendingPublish> publish) {
  const auto is_divided = [this](const v1::QueueTarget& target) {
    const v1::QueueDefinition* const queue =
        catalog_.state().find_queue(QueueId(target.queue_id()));
    return queue != nullptr && is_partitioned(*queue);
  };
  if (catalog_.state().partition_count() == 0 ||
      std::ranges::none_of(publish->wire.targets(), is_divided))
    return shards_.submit(std::move(publish));
  const Whole whole = make_whole(std::move(*publish));
  const PendingPublish& original = whole->original;
  std::unique_ptr<PendingPublish> rest;
  for (const v1::QueueTarget& target : original.wire.targets()) {
    if (is_divided(target)) {
      add_waiting(QueueId(target.queue_id()), {whole, selected(target.messages(), original)});
      advance({original.ledger->options().session, QueueId(target.queue_id())});
      continue;
    }
    if (rest == nullptr) rest = make_part(*whole, selected({}, original));
    *rest->wire.add_targets() = target;
  }
  if (rest != nullptr) {
    rest->wire.set_shard(original.wire.shard());
    rest->required_index = original.required_index;
    rest->pairs = original.pairs;
    send_part(whole, std::move(rest));
  }
  whole->keys = BatchKeys(whole->batch.get());  // frees the indexes
  end_one(*whole);
}

PartitionRouter::SendQueue& PartitionRouter::add_waiting(QueueId queue, Piece piece) {
  const Key key{piece.whole->original.ledger->options().session, queue};
  SendQueue& send_queue = send_queues_[key];
  if (send_queue.waiting.empty()) send_queue.waiting_since = time_.now;
  ++piece.whole->unanswered;
  send_queue.waiting.push_back(std::move(piece));
  return send_queue;
}

bool PartitionRouter::has_waiting_before(SessionId session, QueueId queue,
                                         std::uint64_t end_seq) const {
  const auto send_queue = send_queues_.find({session, queue});
  return send_queue != send_queues_.end() &&
         std::ranges::any_of(send_queue->second.waiting, [&](const Piece& piece) {
           return piece.whole->original.seq(piece.positions.front()) < end_seq;
         });
}

bool PartitionRouter::awaits_first_split(const v1::QueueDefinition& queue) {
  if (split_marks_.size() > 2 * catalog_.state().partition_count()) {
    std::erase_if(split_marks_, [this](const auto& mark) {
      return catalog_.state().find_queue(mark.first) == nullptr;
    });
  }
  const std::uint64_t mark =
      split_marks_.try_emplace(QueueId(queue.id()), shards_.mark()).first->second;
  return shards_.has_pending_before(mark, ShardId(static_cast<std::uint16_t>(queue.shard())));
}

void PartitionRouter::advance(const Key& key) {
  SendQueue& send_queue = send_queues_.at(key);
  const v1::QueueDefinition* const queue = catalog_.state().find_queue(key.second);
  // The refusal of a sealed partition can arrive before the catalog change that sealed it.
  const bool is_behind =
      queue != nullptr && send_queue.sealed != 0 && is_open(*queue, send_queue.sealed);
  bool must_wait = is_behind;
  if (queue != nullptr && !is_behind) {
    const bool is_outdated =
        send_queue.sealed != 0 || send_queue.partition_set != queue->partitions(0).id();
    must_wait = (is_outdated && send_queue.in_flight > 0) || awaits_first_split(*queue);
  }
  // This runs in every loop iteration, and the review visits each waiting message.
  if (must_wait && time_.now >= send_queue.review_at) {
    send_queue.review_at = time_.now + kResizeReviewInterval;
    review_waiting(*queue, send_queue, is_behind);
  }
  if (must_wait && !send_queue.waiting.empty()) {
    send_queue.waiting[0].whole->original.ledger->report_throttle(v1::THROTTLE_RESIZE, time_.now);
    blocked_.insert(key);
    return;
  }
  blocked_.erase(key);
  std::vector<Piece> pieces = std::exchange(send_queue.waiting, {});
  std::ranges::stable_sort(pieces, {}, [](const Piece& piece) {
    return piece.whole->original.seq(piece.positions.front());
  });
  send_queue.sealed = 0;
  ++send_queue.in_flight;  // keeps the entry if a shard rejects a part at once
  for (const Piece& piece : pieces) {
    if (queue != nullptr) send(*queue, piece, send_queue);
    end_one(*piece.whole);
  }
  if (--send_queue.in_flight == 0) send_queues_.erase(key);
}

void PartitionRouter::review_waiting(const v1::QueueDefinition& queue, SendQueue& send_queue,
                                     bool is_behind) {
  const Duration waited = time_.now - send_queue.waiting_since;
  for (Piece& piece : std::exchange(send_queue.waiting, {})) {
    const PendingPublish& original = piece.whole->original;
    const StallAction action =
        decide_stall(original.when_stalled, StallCause::kResize, {waited, waited}, timeout_).action;
    if (action == StallAction::kBlock) {
      original.ledger->report_throttle(
          is_behind ? v1::THROTTLE_CATALOG_UNAVAILABLE : v1::THROTTLE_SHARD_UNAVAILABLE, time_.now);
    }
    // A part of a publish cannot be held on its own, so kHoldOrDrop keeps only what is held.
    if (action == StallAction::kWait || action == StallAction::kBlock || original.hold != nullptr) {
      if (original.hold == nullptr) report_stall(*original.ledger, action, time_.now);
      send_queue.waiting.push_back(std::move(piece));
      continue;
    }
    const v1::Error error =
        is_behind ? make_error(Code::kCatalogUnavailable, queue.name(),
                               "the queue was resized, but this router cannot reach the catalog to "
                               "learn its new partitions")
                  : make_error(Code::kShardUnavailable, queue.name(),
                               "earlier publishes must be stored before the queue's partitions get "
                               "new ones, but their shard does not answer");
    add_refusal(*piece.whole, QueueId(queue.id()), piece.positions, error);
    end_one(*piece.whole);
  }
}

void PartitionRouter::send(const v1::QueueDefinition& queue, const Piece& piece,
                           SendQueue& send_queue) {
  const PendingPublish& original = piece.whole->original;
  const MessageBatch& batch = *piece.whole->batch;
  const Partitioner partitioner(queue);
  // The batch's other headers may belong to other queues, so hash only those of the piece.
  std::vector<std::optional<std::uint64_t>> hashes(batch.distinct_headers().size());
  const std::string& producer = original.wire.producer_id();
  const std::uint64_t first_block =
      (producer.empty() ? original.ledger->options().session.value : xxh3_64(producer)) %
      kMaxPartitions;
  std::map<std::uint32_t, std::vector<std::uint32_t>> by_index;
  for (const std::uint32_t position : piece.positions) {
    const std::uint64_t block = first_block + original.seq(position) / kUnkeyedBlock;
    std::optional<std::uint64_t>& hash = hashes[batch.header_number(position)];
    if (!hash) hash = partitioner.hash(piece.whole->keys.of(position));
    by_index[partitioner.choose(*hash, block).index()].push_back(position);
  }
  send_queue.partition_set = queue.partitions(0).id();
  const std::string key_source = fmt::format(" {:x}", xxh3_64(queue.key_source()) >> 16);
  // If so, the numbers that one part skips all belong to other partitions.
  const bool is_consecutive =
      original.seq(piece.positions.back()) - original.seq(piece.positions.front()) <
      piece.positions.size();
  for (auto& [index, positions] : by_index) {
    const v1::Partition& partition = queue.partitions(static_cast<int>(index));
    auto part = make_part(*piece.whole, std::move(positions));
    // A shard skips a sequence number that it has stored for any queue, so each partition needs its
    // own producer id. The id also names the key source, which decides where the gaps belong.
    if (!producer.empty()) {
      part->wire.mutable_producer_id()->append(1, '\0').append(std::to_string(partition.id()));
      part->wire.mutable_producer_id()->append(key_source);
    }
    part->wire.set_owns_gaps(is_consecutive);
    part->wire.set_shard(partition.shard());
    v1::QueueTarget& target = *part->wire.add_targets();
    target.set_queue_id(partition.id());
    target.set_is_partition(true);
    part->partition_of = QueueId(queue.id());
    part->required_index = catalog_.required_index_for(QueueId(partition.id()));
    ++send_queue.in_flight;
    send_part(piece.whole, std::move(part));
  }
}

void PartitionRouter::send_alone(QueueId queue, const Piece& piece) {
  const PendingPublish& original = piece.whole->original;
  auto part = make_part(*piece.whole, piece.positions);
  part->wire.mutable_producer_id()->append(1, '\0').append(std::to_string(queue.value));
  part->wire.set_shard(original.wire.shard());
  part->wire.add_targets()->set_queue_id(queue.value);
  part->required_index = original.required_index;
  send_part(piece.whole, std::move(part));
}

void PartitionRouter::send_part(const Whole& whole, std::unique_ptr<PendingPublish> part) {
  ++whole->unanswered;
  part->whole = whole;
  shards_.submit(std::move(part));
}

void PartitionRouter::on_stored(PendingPublish& publish, const v1::ShardConfirm& confirm) {
  const bool is_closed = publish.is_abandoned();
  // An MQTT client resends a QoS 2 message under the same identity until every queue has it.
  const auto is_retried = [&](const v1::QueueRefusal& refusal) {
    return refusal.sealed() || (refusal.repeated() && is_fenced(publish.wire.producer_id()));
  };
  if (publish.whole == nullptr &&
      (is_closed || std::ranges::none_of(confirm.refusals(), is_retried)))
    return listener_.on_stored(publish, confirm);
  const Whole whole =
      publish.whole != nullptr ? publish.whole : make_whole({publish, std::move(publish.memory)});
  whole->result.set_durability(std::max(whole->result.durability(), confirm.durability()));
  for (const v1::QueueRefusal& refusal : confirm.refusals()) {
    const QueueId queue = public_id(publish, refusal.queue_id());
    if (refusal.messages().empty() || is_closed) continue;
    if (refusal.sealed()) {
      add_waiting(queue, {whole, in_whole(refusal.messages(), publish)}).sealed =
          refusal.queue_id();
      blocked_.emplace(publish.ledger->options().session, queue);
    } else if (is_retried(refusal)) {
      ++whole->unanswered;
      retries_.push_back({queue, {whole, in_whole(refusal.messages(), publish)}});
    } else {
      add_refusal(*whole, queue, in_whole(refusal.messages(), publish), refusal.error());
    }
  }
  if (publish.whole != nullptr) end_part(publish);
  end_one(*whole);
}

void PartitionRouter::on_refused(const PendingPublish& publish, const v1::Error& error) {
  if (publish.whole == nullptr) return listener_.on_refused(publish, error);
  if (error.code() == static_cast<std::uint32_t>(Code::kStaleEpoch))
    publish.whole->stale_epoch = error;
  for (const v1::QueueTarget& target : publish.wire.targets())
    add_refusal(*publish.whole, public_id(publish, target.queue_id()),
                in_whole(target.messages(), publish), error);
  end_part(publish);
  end_one(*publish.whole);
}

void PartitionRouter::end_part(const PendingPublish& part) {
  const auto send_queue = send_queues_.find({part.ledger->options().session, part.partition_of});
  // forget() has stopped counting the parts of a closed session.
  if (send_queue == send_queues_.end() || send_queue->second.in_flight == 0) return;
  if (--send_queue->second.in_flight == 0 && send_queue->second.waiting.empty())
    send_queues_.erase(send_queue);
}

void PartitionRouter::end_one(PartitionedPublish& whole) {
  if (--whole.unanswered > 0) return;
  if (whole.stale_epoch) return listener_.on_refused(whole.original, *whole.stale_epoch);
  listener_.on_stored(whole.original, whole.result);
}

void PartitionRouter::forget(PublishLedger& ledger) {
  const SessionId session = ledger.options().session;
  for (auto at = send_queues_.lower_bound({session, QueueId()});
       at != send_queues_.end() && at->first.first == session;) {
    SendQueue& send_queue = at->second;
    std::erase_if(send_queue.waiting,
                  [](const Piece& piece) { return piece.whole->original.is_abandoned(); });
    send_queue.in_flight = 0;
    if (send_queue.waiting.empty()) blocked_.erase(at->first);
    at = send_queue.waiting.empty() ? send_queues_.erase(at) : std::next(at);
  }
  shards_.forget(ledger);
}

void PartitionRouter::end_iteration() {
  for (const auto& [queue, piece] : std::exchange(retries_, {})) {
    if (!piece.whole->original.is_abandoned()) send_alone(queue, piece);
    end_one(*piece.whole);
  }
  if (blocked_.empty()) return;
  for (const Key& key : std::exchange(blocked_, {})) {
    if (send_queues_.contains(key)) advance(key);
  }
}

}  // namespace segue::router
