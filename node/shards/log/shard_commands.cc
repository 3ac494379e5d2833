#include "node/shards/log/shard_commands.h"

#include <fmt/format.h>
#include <google/protobuf/arena.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <limits>
#include <utility>

#include "common/messages/expiry.h"
#include "common/messages/wire_write.h"
#include "common/proto_helpers/arena_message.h"
#include "segue/v1/shard_log.pb.h"

namespace segue::node {

namespace {

constexpr std::uint64_t kMaxLoggedNumber = std::numeric_limits<std::uint64_t>::max() - 1;

Status bad_command(const std::string& text) {
  return Status(Code::kCorruption, fmt::format("shard command: {}", text));
}

template <typename Ranges>
Status read_ranges(const Ranges& from, std::vector<NumberRange>* ranges) {
  ranges->reserve(static_cast<std::size_t>(from.size()));
  for (const v1::Range& range : from) {
    if (range.first() > range.last() || range.last() > kMaxLoggedNumber) {
      return bad_command(fmt::format("invalid range {}..{}", range.first(), range.last()));
    }
    ranges->push_back({range.first(), range.last()});
  }
  return {};
}

// ---- The commands that every message needs are encoded directly, without Protobuf objects.

void append_ranges(std::string& to, int field, const std::vector<NumberRange>& ranges) {
  for (const NumberRange& range : ranges) {
    wire::append_nested(to, field, [&] {
      wire::append_nonzero(to, v1::Range::kFirstFieldNumber, range.first);
      wire::append_nonzero(to, v1::Range::kLastFieldNumber, range.last);
    });
  }
}

void append_queue(std::string& to, int field, const QueueRanges& queue) {
  using Proto = v1::QueueSequences;
  wire::append_nested(to, field, [&] {
    wire::append_nonzero(to, Proto::kQueueIdFieldNumber, queue.queue.value);
    append_ranges(to, Proto::kSequencesFieldNumber, queue.sequences);
    wire::append_nonzero(to, Proto::kRestUntilMsFieldNumber, queue.retry_at_ms);
    wire::append_nonzero(to, Proto::kIsExemptFieldNumber,
                         std::uint64_t{queue.kind == RequeueKind::kExempt});
    wire::append_nonzero(to, Proto::kIsSharedCrashFieldNumber,
                         std::uint64_t{queue.kind == RequeueKind::kSharedCrash});
    wire::append_nonzero(to, Proto::kOnlyEndsBackoffFieldNumber,
                         std::uint64_t{queue.kind == RequeueKind::kEarlyRetry});
  });
}

/// `Proto` is the message type of field `kind` in a ShardCommand.
template <typename Proto>
std::string encode_queues(int kind, const std::vector<QueueRanges>& queues) {
  std::string to;
  wire::append_nested(to, kind, [&] {
    for (const QueueRanges& queue : queues) append_queue(to, Proto::kQueuesFieldNumber, queue);
  });
  return to;
}

void append_target_fields(std::string& to, const EnqueueTarget& target) {
  using Proto = v1::EnqueueTarget;
  wire::append_nonzero(to, Proto::kQueueIdFieldNumber, target.queue.value);
  wire::append_nonzero(to, Proto::kFirstSequenceFieldNumber, target.first.value);
  if (!target.positions.empty())
    wire::append_packed(to, Proto::kMessagesFieldNumber, target.positions);
  wire::append_nonzero(to, Proto::kDeliveryWatermarkFieldNumber, target.watermark.value);
  if (target.dedupe.any()) {
    wire::append_nonzero(to, Proto::kDedupeWindowMsFieldNumber, target.dedupe.window_ms);
    wire::append_nonzero(to, Proto::kDedupeMaxFieldNumber, target.dedupe.max_entries);
  }
  wire::append_nonzero(to, Proto::kFirstDeadNumberFieldNumber, target.first_dead_number);
  if (target.ttl_ms) wire::append_signed(to, Proto::kTtlMsFieldNumber, *target.ttl_ms);
}

void append_enqueue_fields(std::string& to, const EnqueueCommand& command) {
  using Proto = v1::EnqueueCommand;
  wire::append_nonzero(to, Proto::kTimeMsFieldNumber, command.time_ms);
  if (!command.producer_id.empty())
    wire::append_bytes(to, Proto::kProducerIdFieldNumber, command.producer_id);
  wire::append_nonzero(to, Proto::kProducerEpochFieldNumber, command.producer_epoch);
  wire::append_nonzero(to, Proto::kSettledBelowFieldNumber, command.settled_below);
  append_ranges(to, Proto::kSeqsFieldNumber, command.seqs);
  for (const EnqueueTarget& target : command.targets)
    wire::append_nested(to, Proto::kTargetsFieldNumber, [&] { append_target_fields(to, target); });
  if (command.batch)
    wire::append_bytes(to, Proto::kBatchFieldNumber, command.batch->serialized().view());
  for (const PartialRefusal& refusal : command.refusals) {
    wire::append_nested(to, Proto::kRefusalsFieldNumber, [&] {
      wire::append_nonzero(to, v1::PartialRefusal::kSeqFieldNumber, refusal.seq);
      wire::append_nonzero(to, v1::PartialRefusal::kQueueIdFieldNumber, refusal.queue.value);
    });
  }
  wire::append_nonzero(to, Proto::kGenerationFieldNumber, command.generation);
}

std::string encode_enqueue(const EnqueueCommand& command) {
  constexpr std::size_t kUsualFieldBytes = 48;  // of the command, and of each target
  std::string to;
  to.reserve((command.batch ? command.batch->serialized().size() : 0) + command.producer_id.size() +
             kUsualFieldBytes * (1 + command.targets.size()));
  const auto append_fields = [&] { append_enqueue_fields(to, command); };
  if (command.taken.sequences.empty()) {
    wire::append_nested(to, v1::ShardCommand::kEnqueueFieldNumber, append_fields);
    return to;
  }
  wire::append_nested(to, v1::ShardCommand::kDelayEndFieldNumber, [&] {
    wire::append_nested(to, v1::DelayEndCommand::kEnqueueFieldNumber, append_fields);
    append_queue(to, v1::DelayEndCommand::kFromFieldNumber, command.taken);
  });
  return to;
}

// ---- Decoding, and the other commands

Status read_queue(const v1::QueueSequences& from, QueueRanges* queue) {
  queue->queue = QueueId{from.queue_id()};
  queue->retry_at_ms = from.rest_until_ms();
  if (from.is_exempt()) queue->kind = RequeueKind::kExempt;
  if (from.is_shared_crash()) queue->kind = RequeueKind::kSharedCrash;
  if (from.only_ends_backoff()) queue->kind = RequeueKind::kEarlyRetry;
  if (queue->retry_at_ms < 0)
    return bad_command(fmt::format("negative retry time {}", queue->retry_at_ms));
  SEGUE_RETURN_IF_ERROR(read_ranges(from.sequences(), &queue->sequences));
  for (const NumberRange& range : queue->sequences) {
    if (range.first == 0) return bad_command("invalid message sequence 0");
  }
  return {};
}

template <typename Proto>
Status read_queues(const Proto& from, std::vector<QueueRanges>* queues) {
  for (const v1::QueueSequences& queue : from.queues()) {
    queues->emplace_back();
    SEGUE_RETURN_IF_ERROR(read_queue(queue, &queues->back()));
  }
  return {};
}

void write(const DeadLetterCommand& command, v1::DeadLetterCommand& to) {
  to.set_time_ms(command.time_ms);
  to.set_reason(command.reason);
  to.set_error(command.error);
  for (const DeadRanges& queue : command.queues) {
    v1::DeadSequences& entry = *to.add_queues();
    entry.set_queue_id(queue.queue.value);
    entry.set_first_number(queue.first_number);
    write_ranges(queue.sequences, entry.mutable_sequences());
  }
}

Result<ShardCommand> read_dead_letters(const v1::DeadLetterCommand& from) {
  DeadLetterCommand command;
  command.time_ms = from.time_ms();
  command.reason = from.reason();
  command.error = from.error();
  if (from.reason() < v1::DEAD_REASON_REJECTED || from.reason() > v1::DEAD_REASON_DELIVERY_LIMIT) {
    return bad_command(
        fmt::format("unknown dead-letter reason {}", static_cast<int>(from.reason())));
  }
  for (const v1::DeadSequences& queue : from.queues()) {
    command.queues.push_back({QueueId{queue.queue_id()}, queue.first_number(), {}});
    DeadRanges& dead = command.queues.back();
    SEGUE_RETURN_IF_ERROR(read_ranges(queue.sequences(), &dead.sequences));
    std::uint64_t room = kMaxLoggedNumber - std::min(queue.first_number(), kMaxLoggedNumber);
    for (const NumberRange& range : dead.sequences) {
      if (range.first == 0) return bad_command("invalid message sequence 0");
      if (range.count() > room) return bad_command("dead-letter numbers overflow");
      room -= range.count();
    }
    if (queue.first_number() == 0) return bad_command("invalid dead-letter number 0");
  }
  return ShardCommand(std::move(command));
}

Status read_target(const v1::EnqueueTarget& from, std::uint32_t count, EnqueueTarget* to) {
  to->queue = QueueId{from.queue_id()};
  to->first = Sequence{from.first_sequence()};
  to->watermark = Sequence{from.delivery_watermark()};
  if (from.dedupe_window_ms() < 0 || from.dedupe_window_ms() > kMaxExpirationMs) {
    return bad_command(
        fmt::format("invalid deduplication window of {} ms", from.dedupe_window_ms()));
  }
  to->dedupe = {from.dedupe_window_ms(), from.dedupe_max()};
  if (from.has_ttl_ms()) to->ttl_ms = from.ttl_ms();
  to->positions.assign(from.messages().begin(), from.messages().end());
  to->first_dead_number = from.first_dead_number();
  if (to->first_dead_number > kMaxLoggedNumber - count)
    return bad_command("dead-letter numbers overflow");
  if (from.first_sequence() == 0 || from.first_sequence() > kMaxLoggedNumber - count) {
    return bad_command(fmt::format("invalid first sequence {}", from.first_sequence()));
  }
  std::uint32_t lowest = 0;
  for (const std::uint32_t position : to->positions) {
    if (position < lowest || position >= count) {
      return bad_command(
          fmt::format("position {} is out of order or outside the batch of {}", position, count));
    }
    lowest = position + 1;
  }
  return {};
}

Result<ShardCommand> read_enqueue(v1::EnqueueCommand& from, SharedBytes bodies,
                                  QueueRanges taken = {}) {
  EnqueueCommand command;
  command.taken = std::move(taken);
  if (!from.targets().empty() || !from.batch().empty()) {
    auto batch =
        MessageBatch::parse(SharedBytes::from(std::move(*from.mutable_batch())), std::move(bodies));
    if (!batch) return bad_command(batch.status().message());
    command.batch = std::move(*batch);
  }
  command.time_ms = from.time_ms();
  command.generation = from.generation();
  command.producer_id = std::move(*from.mutable_producer_id());
  command.producer_epoch = from.producer_epoch();
  command.settled_below = from.settled_below();
  SEGUE_RETURN_IF_ERROR(read_ranges(from.seqs(), &command.seqs));
  for (const v1::PartialRefusal& refusal : from.refusals()) {
    command.refusals.push_back({refusal.seq(), QueueId{refusal.queue_id()}});
  }
  for (const v1::EnqueueTarget& target : from.targets()) {
    command.targets.emplace_back();
    SEGUE_RETURN_IF_ERROR(read_target(target, command.batch->count(), &command.targets.back()));
  }
  return ShardCommand(std::move(command));
}

}  // namespace

std::string encode_command(const ShardCommand& command) {
  using Proto = v1::ShardCommand;
  if (const auto* enqueue = std::get_if<EnqueueCommand>(&command)) return encode_enqueue(*enqueue);
  if (const auto* settle = std::get_if<SettleCommand>(&command))
    return encode_queues<v1::SettleCommand>(Proto::kSettleFieldNumber, settle->queues);
  if (const auto* requeue = std::get_if<RequeueCommand>(&command))
    return encode_queues<v1::RequeueCommand>(Proto::kRequeueFieldNumber, requeue->queues);
  Proto out;
  if (const auto* remove = std::get_if<DeleteQueueCommand>(&command)) {
    out.mutable_delete_queue()->set_queue_id(remove->queue.value);
  } else if (const auto* dead = std::get_if<DeadLetterCommand>(&command)) {
    write(*dead, *out.mutable_dead_letter());
  } else if (const auto* seal = std::get_if<SealCommand>(&command)) {
    out.mutable_seal()->set_copy(seal->copy);
    out.mutable_seal()->set_record_version(seal->record_version);
  } else if (const auto* start = std::get_if<EpochStartCommand>(&command)) {
    out.mutable_epoch_start()->set_epoch(start->epoch);
  } else if (const auto* placement = std::get_if<PlacementCommand>(&command)) {
    *out.mutable_placement() = placement->record;
  } else if (const auto* catalog = std::get_if<CatalogCommand>(&command)) {
    out.mutable_catalog()->set_index(catalog->index);
    out.mutable_catalog()->set_entry(catalog->entry);
  } else {
    const auto& raise = std::get<DeliveryWatermarkCommand>(command);
    out.mutable_delivery_watermark()->set_queue_id(raise.queue.value);
    out.mutable_delivery_watermark()->set_sequence(raise.watermark.value);
    out.mutable_delivery_watermark()->set_had_consumer(raise.had_consumer);
    out.mutable_delivery_watermark()->set_generation(raise.generation);
    if (!raise.reader.empty()) {
      out.mutable_delivery_watermark()->mutable_position()->set_reader(raise.reader);
      out.mutable_delivery_watermark()->mutable_position()->set_sequence(raise.position.value);
    }
  }
  return out.SerializeAsString();
}

Result<ShardCommand> decode_command(const SharedBytes& command, SharedBytes bodies) {
  // A replica that catches up spends most of its time on allocations, and most commands fit here.
  alignas(std::max_align_t) std::array<char, 2048> block;
  google::protobuf::Arena arena(block.data(), block.size());
  auto& from = *create_in_arena<v1::ShardCommand>(arena);
  if (command.size() > std::numeric_limits<std::int32_t>::max() ||
      !from.ParseFromArray(command.data(), static_cast<int>(command.size()))) {
    return bad_command("not a ShardCommand");
  }
  switch (from.kind_case()) {
    case v1::ShardCommand::kDelayEnd: {
      QueueRanges taken;
      SEGUE_RETURN_IF_ERROR(read_queue(from.delay_end().from(), &taken));
      if (taken.sequences.empty()) return bad_command("delay-end command lists no messages");
      return read_enqueue(*from.mutable_delay_end()->mutable_enqueue(), std::move(bodies),
                          std::move(taken));
    }
    case v1::ShardCommand::kEnqueue:
      return read_enqueue(*from.mutable_enqueue(), std::move(bodies));
    case v1::ShardCommand::kSettle: {
      SettleCommand settle;
      SEGUE_RETURN_IF_ERROR(read_queues(from.settle(), &settle.queues));
      return ShardCommand(std::move(settle));
    }
    case v1::ShardCommand::kRequeue: {
      RequeueCommand requeue;
      SEGUE_RETURN_IF_ERROR(read_queues(from.requeue(), &requeue.queues));
      return ShardCommand(std::move(requeue));
    }
    case v1::ShardCommand::kDeleteQueue:
      return ShardCommand(DeleteQueueCommand{QueueId{from.delete_queue().queue_id()}});
    case v1::ShardCommand::kDeliveryWatermark:
      return ShardCommand(DeliveryWatermarkCommand{
          QueueId{from.delivery_watermark().queue_id()},
          Sequence{from.delivery_watermark().sequence()}, from.delivery_watermark().had_consumer(),
          from.delivery_watermark().position().reader(),
          Sequence{from.delivery_watermark().position().sequence()},
          from.delivery_watermark().generation()});
    case v1::ShardCommand::kDeadLetter:
      return read_dead_letters(from.dead_letter());
    case v1::ShardCommand::kSeal:
      return ShardCommand(SealCommand{from.seal().copy(), from.seal().record_version()});
    case v1::ShardCommand::kEpochStart:
      return ShardCommand(EpochStartCommand{from.epoch_start().epoch()});
    case v1::ShardCommand::kPlacement:
      return ShardCommand(PlacementCommand{from.placement()});
    case v1::ShardCommand::kCatalog:
      return ShardCommand(CatalogCommand{from.catalog().index(), from.catalog().entry()});
    case v1::ShardCommand::KIND_NOT_SET:
      break;
  }
  return bad_command("unknown command type; it may have been written by a newer Segue");
}

}  // namespace segue::node
