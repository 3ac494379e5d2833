#include "router/publish/batch_submitter.h"

#include <fmt/format.h>

#include <algorithm>
#include <numeric>
#include <utility>

#include "common/routing/topic_trie.h"
#include "router/base/errors.h"
#include "router/publish/property_checks.h"

namespace segue::router {

namespace {

// A batch whose messages go to different queues is split in chunks of about this much work (see
// RoutingBudget). That also limits the memory for its (message, queue) pairs.
constexpr std::uint64_t kChunkWork = 1 << 20;
constexpr std::uint64_t kListedTargetWork = 4;
constexpr std::uint64_t kShardPartWork = 200;
constexpr std::uint64_t kCopiedBytesPerWork = 16;
// Limits the (message, queue) pairs that a shard gets at once. Priorities, delays and length limits
// cost a node time and memory for each pair.
constexpr std::uint32_t kMaxPairsPerShard = 512 << 10;
// Nodes detect resent messages by producer and shard. The delayed copy of a message may go to the
// same shard as the other copy, so it uses a producer id with this suffix.
constexpr std::string_view kDelayedCopySuffix("\0delayed", 8);
// The approximate memory for one (message, queue) pair.
constexpr std::uint64_t kListedTargetBytes = 8;

/// Returns the most messages in one chunk of a batch whose messages all have `route`.
std::uint32_t uniform_chunk_size(const Route& route) {
  return std::max(1u, kMaxPairsPerShard / route.most_targets_per_shard);
}

std::uint64_t message_cost(const MessageBatch& batch, std::uint32_t message) {
  return batch.body_size(message) + kMessageCost;
}

v1::MessageHeader parsed_header_of(const IncomingBatch& incoming, std::uint32_t message) {
  const std::string_view bytes = incoming.batch->header(message);
  v1::MessageHeader header;
  // Parsing cannot fail, because BatchRouter has accepted this header.
  (void)header.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
  return header;
}

/// Returns true if the batch's headers are large, and some go to several queues.
bool multiplies_headers(const IncomingBatch& incoming) {
  const MessageBatch& batch = *incoming.batch;
  return batch.serialized().size() > batch.count() * MessageBatch::kSmallHeaderBytes &&
         std::ranges::any_of(incoming.headers,
                             [](const HeaderRoute& header) { return header.target_count() > 1; });
}

/// Returns the work of splitting off or answering one message of a mixed batch.
std::uint64_t split_work(const IncomingBatch& incoming, std::uint32_t message) {
  const HeaderRoute& header = incoming.header_of(message);
  if (header.target_count() == 0 || header.bad_property) {
    const bool parsed_again = header.mandatory || header.bad_property;
    return RoutingBudget::header_work(parsed_again ? incoming.batch->header(message).size() : 0);
  }
  const std::uint64_t header_bytes =
      incoming.is_paced ? incoming.batch->serialized().size() / incoming.batch->count() : 0;
  return kListedTargetWork * header.target_count() + header_bytes +
         header.shard_count() * message_cost(*incoming.batch, message) / kCopiedBytesPerWork;
}

/// Prepares to collect the replies of several shards for the messages from `begin` to `end`.
void expect_replies(IncomingBatch& incoming, std::uint32_t begin, std::uint32_t end) {
  std::shared_ptr<SplitBatch>& split = incoming.split;
  if (split == nullptr) {
    split = std::make_shared<SplitBatch>();
    split->first_seq = incoming.received.first_seq;
    split->pending_shards.resize(incoming.batch->count());
    split->costs.resize(incoming.batch->count());
  }
  for (std::uint32_t i = begin; i < end; ++i) {
    split->pending_shards[i] = static_cast<std::uint16_t>(incoming.header_of(i).shard_count());
    split->costs[i] = static_cast<std::uint32_t>(message_cost(*incoming.batch, i));
  }
}

}  // namespace

bool BatchSubmitter::prepare(IncomingBatch& incoming) {
  if (incoming.route_bytes <= context_.max_fan_out_bytes) {
    incoming.is_paced = multiplies_headers(incoming);
    incoming.uniform = is_uniform(incoming);
    if (fan_out_fits(incoming)) return true;
  }
  reject_as_too_large(incoming);
  return false;
}

void BatchSubmitter::reject_as_too_large(IncomingBatch& incoming) {
  const v1::Error error =
      make_error(Code::kResourceError, "",
                 fmt::format("routing this batch takes more than {} bytes; send smaller batches or "
                             "raise the router's memory_limit",
                             context_.max_fan_out_bytes));
  const std::shared_ptr<PublishLedger>& ledger = incoming.session.ledger();
  for (std::uint32_t i = 0; i < incoming.batch->count(); ++i) {
    const std::uint64_t seq = incoming.received.first_seq + i;
    if (incoming.received.includes(i))
      ledger->reject(seq, seq, message_cost(*incoming.batch, i), error, {});
  }
  confirms_.schedule_flush(ledger);
}

bool BatchSubmitter::is_uniform(const IncomingBatch& incoming) const {
  if (!incoming.received.selected.empty() || !incoming.over_quota.empty()) return false;
  // Only a mixed batch is divided by the size of its headers.
  if (incoming.is_paced && incoming.batch->count() > 1 &&
      incoming.batch->serialized().size() > kChunkWork)
    return false;
  const Route& first = *incoming.headers[0].route;
  if (!first.status.is_ok() || first.targets.empty()) return false;
  if (!incoming.same_targets || incoming.delayed_batch != nullptr) return false;
  for (const HeaderRoute& header : incoming.headers) {
    if (header.too_large || header.bad_property || header.no_reply_queue) return false;
  }
  const MessageBatch& batch = *incoming.batch;
  if (batch.bodies().size() <= context_.limits.max_message_bytes) return true;
  for (std::uint32_t i = 0; i < batch.count(); ++i) {
    if (batch.body_size(i) > context_.limits.max_message_bytes) return false;
  }
  return true;
}

// Estimates the memory, and with it the time, needed to split the batch among its queues.
bool BatchSubmitter::fan_out_fits(const IncomingBatch& incoming) const {
  // A shard's headers are stored in the pending publish, in the outbox and in the serialized frame.
  constexpr std::uint64_t kCopies = 3;
  std::uint64_t bytes = incoming.route_bytes;
  const MessageBatch& batch = *incoming.batch;
  if (incoming.uniform) {
    const Route& route = *incoming.headers[0].route;
    bytes += kCopies * incoming.headers[0].copy_count() * batch.serialized().size();
    if (route.partitioned_targets > 1) bytes += route.partitioned_targets * batch.bodies().size();
    const std::uint64_t more_chunks = (batch.count() - 1) / uniform_chunk_size(route);
    if (more_chunks == 0) return bytes <= context_.max_fan_out_bytes;
    // Each chunk lists the queues again, and copies its bodies and the headers that it uses.
    std::uint64_t header_bytes = 0;
    for (std::uint32_t i = 0; i < batch.count(); ++i) header_bytes += batch.header(i).size();
    header_bytes = std::min(header_bytes, more_chunks * batch.serialized().size());
    bytes += more_chunks * route.targets.size() * sizeof(v1::QueueTarget) +
             route.shard_count * (batch.bodies().size() + header_bytes);
    return bytes <= context_.max_fan_out_bytes;
  }
  std::vector<bool> seen(incoming.headers.size());
  std::uint64_t work = 0;
  for (std::uint32_t i = 0; i < batch.count() && bytes <= context_.max_fan_out_bytes; ++i) {
    const HeaderRoute& header = incoming.header_of(i);
    const std::size_t targets = header.target_count();
    const std::uint64_t header_bytes = batch.header(i).size();
    // The header is parsed again for each message that is returned or has an invalid property.
    if (header.bad_property || (header.mandatory && targets == 0)) bytes += kCopies * header_bytes;
    const std::uint64_t new_bytes = seen[batch.header_number(i)] ? 0 : kCopies * header_bytes;
    seen[batch.header_number(i)] = true;
    bytes += targets * kListedTargetBytes + header.copy_count() * (batch.body_size(i) + new_bytes);
    work += split_work(incoming, i);
    if (work < kChunkWork) continue;
    work = 0;  // the next chunk copies its headers again
    seen.assign(seen.size(), false);
  }
  return bytes <= context_.max_fan_out_bytes;
}

PublishWait BatchSubmitter::submit_chunks(IncomingBatch& incoming) {
  const std::uint32_t count = incoming.batch->count();
  while (submit_paced(incoming) == Step::kDone && incoming.next_message < count) {
    if (incoming.uniform) {
      publish_uniform(incoming);
    } else {
      publish_mixed(incoming);
    }
    if (context_.budget.exhausted()) break;
  }
  if (incoming.session.ledger()->has_results()) confirms_.schedule_flush(incoming.session.ledger());
  if (incoming.next_message == count && incoming.paced_parts.empty()) return PublishWait::kNone;
  return context_.budget.exhausted() ? PublishWait::kCpuTime : PublishWait::kMemory;
}

void BatchSubmitter::publish_uniform(IncomingBatch& incoming) {
  const Route& route = *incoming.headers[0].route;
  const MessageBatch& batch = *incoming.batch;
  const std::uint32_t begin = incoming.next_message;
  const std::uint32_t count = std::min(batch.count() - begin, uniform_chunk_size(route));
  incoming.next_message += count;
  std::vector<ShardPart> parts = split_uniform(route);
  std::uint64_t copied = batch.serialized().size();
  if (count < batch.count()) {
    copied += batch.body_bytes(begin, count) + kMessageCost * count;
    for (ShardPart& part : parts) {
      part.positions.resize(count);
      std::iota(part.positions.begin(), part.positions.end(), begin);
    }
  }
  context_.budget.spend(kListedTargetWork * route.targets.size() +
                        route.shard_count * copied / kCopiedBytesPerWork);
  if (route.shard_count > 1) expect_replies(incoming, begin, begin + count);
  submit(incoming, std::move(parts), incoming.split);
}

void BatchSubmitter::publish_mixed(IncomingBatch& incoming) {
  const std::uint32_t count = incoming.batch->count();
  const std::uint32_t begin = incoming.next_message;
  std::vector<const Route*> routes;
  bool several_parts = false;
  std::uint64_t work = 0;
  std::uint32_t end = begin;
  for (; end < count && work < kChunkWork; ++end) {
    work += split_work(incoming, end);
    const HeaderRoute& header = incoming.header_of(end);
    const bool is_sent = incoming.received.includes(end) && !complete_locally(incoming, end);
    routes.push_back(is_sent ? header.route.get() : nullptr);
    several_parts |= routes.back() != nullptr && header.shard_count() > 1;
  }
  incoming.next_message = end;
  context_.budget.spend(work);
  if (!several_parts) return submit(incoming, split_by_shard(routes, begin, count), nullptr);
  expect_replies(incoming, begin, end);
  submit(incoming, split_by_shard(routes, begin, count), incoming.split);
  if (incoming.delayed_batch == nullptr) return;
  for (std::uint32_t i = begin; i < end; ++i) {
    const Route*& route = routes[i - begin];
    if (route != nullptr) route = incoming.header_of(i).delayed_route.get();
  }
  submit(incoming, split_by_shard(routes, begin, count), incoming.split, /*delayed_copy=*/true);
}

bool BatchSubmitter::complete_locally(IncomingBatch& incoming, std::uint32_t message) {
  const HeaderRoute& header = incoming.header_of(message);
  const std::uint64_t seq = incoming.received.first_seq + message;
  const std::uint64_t cost = message_cost(*incoming.batch, message);
  PublishLedger& ledger = *incoming.session.ledger();
  const std::uint32_t size = incoming.batch->body_size(message);
  const auto reject = [&](const v1::Error& error) { ledger.reject(seq, seq, cost, error, {}); };
  if (size > context_.limits.max_message_bytes) {
    reject(make_error(Code::kContentTooLarge, header.exchange,
                      fmt::format("the message has {} bytes; the limit is {}", size,
                                  context_.limits.max_message_bytes)));
  } else if (header.too_large) {
    reject(make_error(
        Code::kContentTooLarge, header.exchange,
        fmt::format("the message's header has more than {} bytes or more than {} extra routing "
                    "keys, or a routing key has more than {} words",
                    incoming.session.identity().max_header_bytes, HeaderRoute::kMaxExtraRoutingKeys,
                    TopicTrie::kMaxKeyWords)));
  } else if (!header.route->status.is_ok()) {
    reject(make_error(header.route->status, header.exchange));
  } else if (header.bad_property) {
    reject(*bad_property(parsed_header_of(incoming, message).properties()));
  } else if (header.no_reply_queue) {
    reject(make_error(Code::kPreconditionFailed, "reply_to",
                      "the message requests a direct reply, but the session has no reply consumer; "
                      "consume from amq.reply-to first, and again after each reconnect"));
  } else if (const auto full = incoming.over_quota.find(message);
             full != incoming.over_quota.end()) {
    if (full->second.code() == Code::kResourceError)
      ledger.report_throttle(v1::THROTTLE_VHOST_QUOTA, context_.time.now);
    reject(make_error(full->second, header.exchange));
  } else if (header.route->targets.empty()) {
    if (header.mandatory) send_return(incoming, message);
    ledger.confirm_unroutable(seq, cost);
  } else {
    return false;
  }
  return true;
}

void BatchSubmitter::send_return(IncomingBatch& incoming, std::uint32_t message) {
  if (incoming.session.dialect().confirms_before_return) confirms_.flush(incoming.session);
  v1::RouterFrame frame;
  v1::Return& returned = *frame.mutable_return_message();
  returned.set_seq(incoming.received.first_seq + message);
  *returned.mutable_header() = parsed_header_of(incoming, message);
  const std::string& exchange = returned.header().exchange();
  const std::string key = in_quotes(returned.header().routing_key());
  *returned.mutable_error() = make_error(
      Code::kNoRoute, exchange,
      exchange.empty() ? fmt::format("queue {} does not exist; declare it first", key)
                       : fmt::format("no queue is bound to exchange {} for routing key {}",
                                     in_quotes(exchange), key));
  const std::vector<SharedBytes> body{incoming.batch->body_run(message, 1)};
  incoming.session.send(frame, &body);
}

void BatchSubmitter::submit(IncomingBatch& incoming, std::vector<ShardPart> parts,
                            const std::shared_ptr<SplitBatch>& split, bool delayed_copy) {
  context_.budget.spend(kShardPartWork * parts.size());
  for (ShardPart& messages : parts) {
    Part part{std::move(messages), split, delayed_copy};
    if (incoming.is_paced) {
      incoming.paced_parts.push_back(std::move(part));
    } else {
      submit(incoming, std::move(part));
    }
  }
}

Step BatchSubmitter::submit_paced(IncomingBatch& incoming) {
  for (std::list<Part>& parts = incoming.paced_parts; !parts.empty(); parts.pop_front()) {
    if (!header_window_.has_room(incoming.session.identity().vhost)) return Step::kRetryLater;
    submit(incoming, std::move(parts.front()));
  }
  return Step::kDone;
}

void BatchSubmitter::submit(IncomingBatch& incoming, Part whole) {
  const std::shared_ptr<PublishLedger>& ledger = incoming.session.ledger();
  auto& [part, split, is_delayed_copy] = whole;
  auto publish = std::make_unique<PendingPublish>();
  PartBatch batch = batch_of(part, is_delayed_copy ? incoming.delayed_batch : incoming.batch);
  v1::ShardPublish& wire = publish->wire;
  wire.set_shard(part.shard.value);
  wire.set_producer_id(ledger->options().producer_id);
  if (is_delayed_copy && !wire.producer_id().empty())
    *wire.mutable_producer_id() += kDelayedCopySuffix;
  wire.set_producer_epoch(ledger->options().producer_epoch);
  wire.set_settled_below(incoming.received.settled_below);
  wire.set_skips_sync(incoming.received.skips_sync);
  wire.set_body_bytes(batch.bodies.size());
  wire.set_batch(std::move(batch.batch));
  for (v1::QueueTarget& target : part.targets) *wire.add_targets() = std::move(target);
  publish->count = part.positions.empty() ? incoming.batch->count()
                                          : static_cast<std::uint32_t>(part.positions.size());
  wire.set_first_seq(incoming.received.first_seq +
                     (part.positions.empty() ? 0 : part.positions.front()));
  const bool has_holes = !part.positions.empty() &&
                         part.positions.back() - part.positions.front() + 1 != publish->count;
  for (std::size_t i = 0; has_holes && i < part.positions.size(); ++i) {
    wire.add_seqs(incoming.received.first_seq + part.positions[i]);
  }
  publish->bodies = std::move(batch.bodies);
  publish->required_index = part.required_index;
  publish->ledger = ledger;
  publish->received_at = context_.time.now;
  publish->when_stalled = incoming.received.when_stalled;
  publish->cost = publish->bodies.size() + kMessageCost * publish->count;
  const std::uint64_t header_bytes =
      wire.batch().size() + part.positions.size() * sizeof(part.positions[0]);
  std::uint64_t overhead = PendingPublish::kBookkeepingBytes + header_bytes;
  if (split != nullptr && !part.positions.empty()) overhead += publish->cost;
  for (const v1::QueueTarget& target : wire.targets()) {
    const std::uint32_t messages = target.messages().empty()
                                       ? publish->count
                                       : static_cast<std::uint32_t>(target.messages_size());
    stats_.count_queue(incoming.session, QueueId(target.queue_id()), messages);
    publish->pairs += messages;
    overhead +=
        sizeof target + kListedTargetBytes * static_cast<std::size_t>(target.messages_size());
  }
  publish->split = split;
  publish->in_progress = incoming.received.in_progress;
  publish->quota = incoming.quota;
  if (incoming.is_paced) {
    publish->header_window =
        header_window_.reserve(incoming.session.identity().vhost, wire.batch().size());
  }
  publish->positions = std::move(part.positions);
  publish->memory = ledger->charge_batch(header_bytes, overhead);
  if (quota_.applies_to(incoming)) return quota_.submit(incoming, std::move(publish));
  partitions_.submit(std::move(publish));
}

}  // namespace segue::router
