#include "router/publish/publish_path.h"

#include <fmt/format.h>
#include <google/protobuf/io/coded_stream.h>

#include <algorithm>
#include <map>
#include <numeric>
#include <optional>
#include <utility>

#include "common/base/utf8.h"
#include "common/catalog/replica_sets.h"
#include "common/names/fence_key.h"
#include "common/names/mqtt_names.h"
#include "common/names/reply_queue.h"
#include "common/proto_helpers/listing.h"
#include "common/routing/topic_trie.h"
#include "common/rules/catalog_checks.h"
#include "common/rules/queue_arguments.h"
#include "common/text/number_format.h"
#include "router/base/errors.h"
#include "router/catalog/access.h"
#include "router/publish/plain_header.h"
#include "router/publish/property_checks.h"
#include "router/publish/replace_headers.h"

namespace segue::router {

namespace {

// The maximum nesting depth of a message header. It must stay well below Protobuf's parsing limit
// of 100, because delivery wraps the header in four more levels.
constexpr int kMaxHeaderNesting = 64;
constexpr int kMaxExtraRoutingKeys = 256;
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
// Limits the memory for headers and other metadata of a session's unconfirmed batches. The limit is
// this factor times limits.publish_credit_bytes.
constexpr std::uint64_t kBatchBytesPerCredit = 4;
// The approximate memory for the bookkeeping of one publish, and for one (message, queue) pair.
constexpr std::uint64_t kPendingPublishBytes = 512;
constexpr std::uint64_t kListedTargetBytes = 8;

bool parse_header(std::string_view bytes, v1::MessageHeader& header) {
  google::protobuf::io::CodedInputStream input(reinterpret_cast<const std::uint8_t*>(bytes.data()),
                                               static_cast<int>(bytes.size()));
  input.SetRecursionLimit(kMaxHeaderNesting);
  return header.ParseFromCodedStream(&input) && input.ConsumedEntireMessage();
}

bool has_too_many_words(const v1::MessageHeader& header) {
  const auto too_many = [](std::string_view key) {
    return key.size() >= TopicTrie::kMaxKeyWords &&
           TopicTrie::word_count(key) > TopicTrie::kMaxKeyWords;
  };
  return too_many(header.routing_key()) ||
         std::ranges::any_of(header.extra_routing_keys(), too_many);
}

/// Returns the most messages in one chunk of a batch whose messages all have `route`.
std::uint32_t uniform_chunk_size(const Route& route) {
  return std::max(1u, kMaxPairsPerShard / route.most_targets_per_shard);
}

/// Returns the part of `route` whose targets are delayed, or are not.
std::shared_ptr<const Route> part_of(const Route& route, bool delayed) {
  auto part = std::make_shared<Route>(route);
  std::erase_if(part->targets, [&](const Route::Target& one) { return one.delayed != delayed; });
  part->targets.shrink_to_fit();
  part->count_shards();
  return part;
}

/// Removes the names of the queues that the publisher may not see from a rejection.
void hide_queue_names(const Visibility& visible, v1::Rejected& rejected) {
  auto& queues = *rejected.mutable_queues();
  if (queues.empty()) return;
  const auto hidden = [&](const std::string& name) { return !visible.queue(name); };
  queues.erase(std::remove_if(queues.begin(), queues.end(), hidden), queues.end());
  v1::Error& error = *rejected.mutable_error();
  if (error.entity().empty() || !hidden(error.entity())) return;
  error.clear_entity();
  error.clear_cause();
  error.set_text("a queue that this user cannot list refused the message; ask an administrator");
}

// Adds a queue to those that refused a message. Returns false if the list is long enough.
bool add_queue_name(std::vector<std::string>& queues, const std::string& name) {
  constexpr std::size_t kMaxListBytes = 512;
  std::size_t bytes = 0;
  for (const std::string& queue : queues) bytes += sizeof(std::string) + queue.size();
  if (bytes >= kMaxListBytes) return false;
  queues.push_back(name);
  return true;
}

/// Starts a new dead-letter history, unless an administrator enqueues a moved message. Returns true
/// if that changed the header.
bool start_history(v1::MessageHeader& header) {
  const auto& fields = header.properties().headers();
  const bool republished =
      !fields.empty() && fields.contains("x-death") && header.direct_queue().empty();
  if (!republished && !header.republished() && header.died_in().empty()) return false;
  header.set_republished(republished);
  header.clear_died_in();
  return true;
}

std::uint64_t count_of(const v1::Range& range) {
  return range.last() - range.first() + 1;
}

std::uint64_t message_cost(const MessageBatch& batch, std::uint32_t message) {
  return batch.body_size(message) + kMessageCost;
}

}  // namespace

PublishPath::PublishPath(const LimitsConfig& limits, std::uint64_t max_fan_out_bytes,
                         Duration shard_timeout, CatalogView& catalog, VhostUsage& usage,
                         ShardRoutes& routes, SessionTable& sessions, RoutingBudget& budget,
                         const LoopTime& time, AuditLog& audit, Logger& log)
    : limits_(limits),
      max_fan_out_bytes_(max_fan_out_bytes),
      shard_timeout_ms_(static_cast<std::uint32_t>(
          std::chrono::duration_cast<std::chrono::milliseconds>(shard_timeout).count())),
      catalog_(catalog),
      usage_(usage),
      sessions_(sessions),
      time_(time),
      audit_(audit),
      log_(log),
      partitions_(catalog, routes, shard_timeout, time, *this, log),
      scheduler_(budget) {}

PublishLedger::Options PublishPath::ledger_options(const Session::Identity& identity) const {
  PublishLedger::Options options;
  options.session = identity.id;
  options.resends_in_order = identity.dialect.resends_in_order;
  options.credit_bytes = limits_.publish_credit_bytes;
  options.max_unconfirmed = limits_.max_unconfirmed;
  options.max_batch_bytes = kBatchBytesPerCredit * limits_.publish_credit_bytes;
  return options;
}

// ---- incoming batches

std::optional<v1::Error> PublishPath::check_header(const Session& session,
                                                   const v1::MessageHeader& header,
                                                   RoutingBudget& budget) const {
  const std::string& vhost = session.identity().vhost;
  if (const auto refusal =
          publish_refusal(catalog_.state(), session.principal(), vhost, header, budget)) {
    return make_error(refusal->status, header.exchange());
  }
  if (!header.direct_queue().empty()) return bad_property(header.properties());
  const auto exchange = catalog_.entry_exchange(vhost, header.exchange());
  if (!exchange && catalog_.complete() && catalog_.was_current_at(time_.wall_ms)) {
    return make_error(exchange.status(), header.exchange());
  }
  return bad_property(header.properties());
}

void PublishPath::on_publish(Session& session, v1::RawPublish& publish, SharedBytes bodies,
                             PublishOptions options) {
  const std::size_t body_bytes = bodies.size();
  auto batch = MessageBatch::parse(SharedBytes::from(std::move(*publish.mutable_batch())),
                                   std::move(bodies));
  if (!batch) return session.close(Code::kFrameError, batch.status().message());
  const std::uint32_t count = batch.value()->count();
  if (count > limits_.max_batch_messages) {
    return session.close(Code::kFrameError,
                         fmt::format("publish: the batch has {}; the limit is {}",
                                     counted(count, "message"), limits_.max_batch_messages));
  }
  const std::uint64_t cost = body_bytes + kMessageCost * count;
  const Status admitted =
      session.ledger()->admit(publish.first_seq(), count, cost, batch.value()->serialized().size());
  if (!admitted) return session.close(admitted);
  counts_.received += count;
  shards().count_client_publishes(count);
  session.ledger()->may_block |= options.waits_for_space;

  Received received{*std::move(batch),  publish.first_seq(),    publish.settled_below(), time_,
                    options.skips_sync, options.waits_for_space};
  if (options.retained_copies.empty() && !order_.holds(session.id()))
    return route_batch(session, std::move(received), /*released=*/false);
  const std::uint64_t bytes = received.batch->serialized().size();
  session.ledger()->hold(bytes, kPendingPublishBytes + bytes);
  if (auto copies = order_.add(session, std::move(received), std::move(options.retained_copies)))
    route_batch(session, *std::move(copies), /*released=*/false);
}

void PublishPath::release_ordered() {
  for (auto& [id, received] : order_.take_due()) {
    Session* const session = sessions_.find(id);
    if (session == nullptr || session->ended()) continue;
    const std::uint64_t bytes = received.batch->serialized().size();
    session->ledger()->release(bytes, kPendingPublishBytes + bytes);
    route_batch(*session, std::move(received), /*released=*/false);
  }
}

bool PublishPath::awaits_catalog(const Received& received) const {
  return catalog_.complete() && !catalog_.was_current_at(received.time.wall_ms) &&
         time_.now < received.time.now + std::chrono::milliseconds(shard_timeout_ms_);
}

bool PublishPath::awaits_space(const Session& session, const Held& held) const {
  if (!held.full_since ||
      time_.now >= *held.full_since + std::chrono::milliseconds(shard_timeout_ms_))
    return false;
  const std::string& vhost = session.identity().vhost;
  return usage_.refusal(vhost) != nullptr ||
         (held.needed_bytes > 0 && !usage_.check_copies(vhost, held.needed_bytes));
}

PublishPath::Held& PublishPath::hold(Session& session, const Received& received,
                                     const std::string& reason) {
  const auto [entry, is_new] = held_.try_emplace(session.id());
  if (is_new) on_waiting(session.id(), kCatalogShard, reason);
  const std::uint64_t bytes = received.batch->serialized().size();
  session.ledger()->hold(bytes, kPendingPublishBytes + bytes);
  return entry->second;
}

void PublishPath::hold_behind(Session& session, Received received) {
  Held& held = hold(session, received, "the router cannot reach the catalog leader");
  held.batches.push_back(std::move(received));
}

bool PublishPath::hold_over_quota(Incoming& incoming) {
  const MessageBatch& batch = *incoming.batch;
  const auto refusal_at = [&](std::uint32_t message) -> const Status& {
    const auto copies = incoming.over_quota.find(message);
    return copies != incoming.over_quota.end() ? copies->second
                                               : incoming.header_of(message).route->status;
  };
  std::uint32_t first = 0;
  bool has_progress = false;
  for (; first < batch.count(); ++first) {
    if (!incoming.received.includes(first)) continue;
    const Cause* const cause = refusal_at(first).cause();
    if (cause != nullptr && cause->reason() == Cause::VHOST_FULL) break;
    has_progress = true;
  }
  const auto earlier = held_.find(incoming.session.id());
  if (earlier != held_.end()) {
    std::optional<TimePoint>& since = earlier->second.full_since;
    if (has_progress) since.reset();
    if (since && time_.now >= *since + std::chrono::milliseconds(shard_timeout_ms_)) {
      if (first < batch.count())
        log_dropped(incoming.session, batch.count() - first, refusal_at(first));
      return true;
    }
  }
  if (first == batch.count()) return true;

  Received rest = incoming.received;
  std::vector<bool>& sent = incoming.received.selected;
  sent.resize(batch.count(), true);
  rest.selected = sent;
  std::fill(sent.begin() + first, sent.end(), false);
  std::fill_n(rest.selected.begin(), first, false);
  Held& held = hold(incoming.session, rest, refusal_at(first).message());
  held.batches.push_front(std::move(rest));  // any other batch there is a later one
  held.full_since = held.full_since.value_or(time_.now);
  held.needed_bytes = incoming.over_quota.contains(first) ? copies_bytes(incoming, first) : 0;
  return has_progress;
}

void PublishPath::log_dropped(const Session& session, std::uint64_t count,
                              const Status& reason) const {
  log_.warn("blocked_publishes_dropped", {{"client", session.identity().client_name},
                                          {"address", session.identity().address},
                                          {"messages", count},
                                          {"reason", reason.message()}});
}

void PublishPath::release_held() {
  // Freed space goes to the session that has waited longest, so that none starves.
  std::vector<std::pair<std::optional<TimePoint>, SessionId>> order;
  for (const auto& [id, held] : held_) order.emplace_back(held.full_since, id);
  std::ranges::sort(order);
  for (const auto& [since, id] : order) {
    Held& held = held_.at(id);
    Session& session = *sessions_.find(id);
    PublishLedger& ledger = *session.ledger();
    // A batch that waits for its turn may be held again, and later ones must not overtake it.
    while (!held.batches.empty() && !session.ended() && !scheduler_.is_waiting(session) &&
           !awaits_catalog(held.batches.front()) && !awaits_space(session, held)) {
      Received received = std::move(held.batches.front());
      held.batches.pop_front();
      const std::uint64_t bytes = received.batch->serialized().size();
      ledger.release(bytes, kPendingPublishBytes + bytes);
      route_batch(session, std::move(received), /*released=*/true);
    }
    if (held.batches.empty()) continue;
    if (awaits_catalog(held.batches.front()))
      ledger.report_throttle(v1::THROTTLE_CATALOG_UNAVAILABLE, time_.now);
    if (!awaits_space(session, held)) continue;
    ledger.report_throttle(v1::THROTTLE_VHOST_QUOTA, time_.now);
    ledger.report_blocked(time_.now);
  }
  std::erase_if(held_, [this](const auto& entry) {
    // Keep the time of the wait for a batch that is still being routed.
    if (!entry.second.batches.empty() || scheduler_.is_waiting(*sessions_.find(entry.first)))
      return false;
    on_resumed(entry.first, kCatalogShard);
    return true;
  });
}

bool PublishPath::is_publishing(const Session& session, const v1::QueueDefinition& queue,
                                std::uint64_t mark) const {
  const PublishLedger& ledger = *session.ledger();
  if (ledger.pending == 0) return false;
  const auto is_pending = [&](const auto& part) {
    return shards().has_pending_for(ledger, ShardId(static_cast<std::uint16_t>(part.shard())),
                                    QueueId(part.id()), mark);
  };
  return is_pending(queue) || std::ranges::any_of(queue.partitions(), is_pending);
}

void PublishPath::route_batch(Session& session, Received received, bool released) {
  Incoming incoming{session, std::move(received), released};
  if (!scheduler_.may_start(session) || advance(incoming) == Step::kRetryLater)
    defer(std::move(incoming));
}

void PublishPath::defer(Incoming incoming) {
  Session& session = incoming.session;
  const std::size_t bytes = incoming.batch->serialized().size();
  session.ledger()->hold(bytes, 0);
  auto task = [this, bytes, batch = std::move(incoming), held = std::uint64_t{0}]() mutable {
    PublishLedger& ledger = *batch.session.ledger();
    const Step step = advance(batch);
    const bool finished = step == Step::kDone;
    ledger.waiting_bytes -= held;
    held = finished ? 0
                    : batch.route_bytes + batch.walk.memory_bytes() +
                          batch.headers.capacity() * sizeof(Header);
    ledger.waiting_bytes += held;
    if (finished) ledger.release(bytes, 0);
    return step;
  };
  scheduler_.defer(session, bytes, std::move(task));
}

Step PublishPath::advance(Incoming& incoming) {
  if (incoming.phase == Phase::kNew) incoming.phase = begin_batch(incoming);
  if (incoming.phase == Phase::kRouting) incoming.phase = find_routes(incoming);
  if (incoming.phase == Phase::kSubmitting) incoming.phase = submit_chunks(incoming);
  return incoming.phase == Phase::kDone ? Step::kDone : Step::kRetryLater;
}

PublishPath::Phase PublishPath::begin_batch(Incoming& incoming) {
  const auto held = held_.find(incoming.session.id());
  if (!incoming.released && held != held_.end() && !held->second.batches.empty()) {
    // It must not overtake a held batch.
    hold_behind(incoming.session, std::move(incoming.received));
    return Phase::kDone;
  }
  if (scheduler_.budget().exhausted()) return Phase::kNew;
  incoming.catalog_current =
      catalog_.complete() && catalog_.was_current_at(incoming.received.time.wall_ms);
  incoming.may_hold = !incoming.released && awaits_catalog(incoming.received);
  if (const std::vector<bool>& selected = incoming.received.selected; !selected.empty()) {
    incoming.used_headers.resize(incoming.batch->distinct_headers().size());
    for (std::uint32_t i = 0; i < selected.size(); ++i) {
      if (selected[i]) incoming.used_headers[incoming.batch->header_number(i)] = true;
    }
  }
  return Phase::kRouting;
}

PublishPath::Phase PublishPath::find_routes(Incoming& incoming) {
  Session& session = incoming.session;
  if (read_headers(incoming) == Step::kRetryLater)
    return session.ended() ? Phase::kDone : Phase::kRouting;
  if (incoming.needs_current_catalog && incoming.may_hold) {
    hold_behind(session, std::move(incoming.received));
    return Phase::kDone;
  }
  if (!rewrite_batch(incoming)) return Phase::kDone;
  scheduler_.budget().spend(incoming.batch->count());
  if (incoming.route_bytes <= max_fan_out_bytes_) {
    if (usage_.is_limited(session.identity().vhost)) {
      apply_quota(incoming);
      if (incoming.received.waits_for_space && !hold_over_quota(incoming)) return Phase::kDone;
    }
    incoming.is_paced = multiplies_headers(incoming);
    incoming.uniform = is_uniform(incoming);
  }
  if (fan_out_fits(incoming)) {
    report_routes(incoming);
    return Phase::kSubmitting;
  }
  reject_as_too_large(incoming);
  return Phase::kDone;
}

std::uint64_t PublishPath::copies_bytes(const Incoming& incoming, std::uint32_t message) {
  const MessageBatch& batch = *incoming.batch;
  return incoming.header_of(message).target_count() *
         (batch.body_size(message) + batch.overhead_per_message());
}

void PublishPath::apply_quota(Incoming& incoming) {
  const std::string& vhost = incoming.session.identity().vhost;
  const MessageBatch& batch = *incoming.batch;
  std::uint64_t accepted = 0;
  for (std::uint32_t i = 0; i < batch.count(); ++i) {
    if (!incoming.received.includes(i)) continue;
    const std::size_t copies = incoming.header_of(i).target_count();
    const std::uint64_t bytes = copies_bytes(incoming, i);
    if (Status fits = copies > 1 ? usage_.check_copies(vhost, bytes, accepted) : Status(); !fits) {
      incoming.over_quota.emplace(i, std::move(fits));
    } else {
      accepted += bytes;
    }
  }
  scheduler_.budget().spend(kShardPartWork * incoming.over_quota.size());
  incoming.quota = usage_.reserve(vhost, accepted);
}

bool PublishPath::multiplies_headers(const Incoming& incoming) {
  const MessageBatch& batch = *incoming.batch;
  return batch.serialized().size() > batch.count() * MessageBatch::kSmallHeaderBytes &&
         std::ranges::any_of(incoming.headers,
                             [](const Header& header) { return header.target_count() > 1; });
}

void PublishPath::reject_as_too_large(Incoming& incoming) {
  const v1::Error error =
      make_error(Code::kResourceError, "",
                 fmt::format("routing this batch takes more than {} bytes; send smaller batches or "
                             "raise the router's memory_limit",
                             max_fan_out_bytes_));
  const std::shared_ptr<PublishLedger>& ledger = incoming.session.ledger();
  for (std::uint32_t i = 0; i < incoming.batch->count(); ++i) {
    const std::uint64_t seq = incoming.received.first_seq + i;
    if (incoming.received.includes(i))
      ledger->reject(seq, seq, message_cost(*incoming.batch, i), error, {});
  }
  schedule_flush(ledger);
}

PublishPath::Phase PublishPath::submit_chunks(Incoming& incoming) {
  const std::uint32_t count = incoming.batch->count();
  while (submit_paced(incoming) == Step::kDone && incoming.next_message < count) {
    if (incoming.uniform) {
      publish_uniform(incoming);
    } else {
      publish_mixed(incoming);
    }
    if (scheduler_.budget().exhausted()) break;
  }
  if (incoming.session.ledger()->has_results()) schedule_flush(incoming.session.ledger());
  const bool is_done = incoming.next_message == count && incoming.paced_parts.empty();
  return is_done ? Phase::kDone : Phase::kSubmitting;
}

Step PublishPath::read_headers(Incoming& incoming) {
  const auto& headers = incoming.batch->distinct_headers();
  incoming.headers.reserve(headers.size());
  const std::string& vhost = incoming.session.identity().vhost;
  const std::uint64_t max_bytes = incoming.session.identity().max_header_bytes;
  RoutingBudget& budget = scheduler_.budget();
  // Set if the previous header's result depends only on these fields.
  std::optional<RoutingFields> previous;
  for (std::size_t i = incoming.headers.size(); i < headers.size(); ++i) {
    if (incoming.route_bytes > max_fan_out_bytes_)
      return Step::kDone;  // the batch will be rejected
    if (budget.exhausted()) return Step::kRetryLater;
    Header header;
    if (!incoming.used_headers.empty() && !incoming.used_headers[i]) {
      header.is_unused = true;
      header.route = no_route_;
      incoming.headers.push_back(std::move(header));
      previous.reset();
      continue;
    }
    header.too_large = headers[i].size() > max_bytes;
    const auto plain = header.too_large ? std::nullopt : scan_plain_header(headers[i]);
    budget.spend(headers[i].size() / 4);
    if (plain && plain == previous) {
      incoming.headers.push_back(incoming.headers.back());
      continue;
    }
    if (plain) header.route = catalog_.cached_route(vhost, plain->exchange, plain->routing_key);
    const bool cached = header.route != nullptr;
    previous = cached ? plain : std::nullopt;
    if (cached) {
      parsed_header_.Clear();
      parsed_header_.mutable_exchange()->assign(plain->exchange);
      parsed_header_.mutable_routing_key()->assign(plain->routing_key);
      parsed_header_.set_mandatory(plain->mandatory);
    } else if (header.too_large) {
      parsed_header_.Clear();
    } else if (!parse_header(headers[i], parsed_header_)) {
      incoming.session.close(Code::kFrameError,
                             fmt::format("publish: header {} of the batch is not a MessageHeader, "
                                         "or its tables are nested too deeply",
                                         i));
      return Step::kRetryLater;
    }
    const Step routed = route_header(incoming, header);
    // Charged afterwards, so that a large header cannot keep its own walk from making progress.
    budget.spend(RoutingBudget::header_work(cached || header.too_large ? 0 : headers[i].size()));
    if (routed == Step::kRetryLater) return routed;
    incoming.walk.abandon();
    if (i == 0 || header.route != incoming.headers.back().route) {
      incoming.route_bytes += header.target_count() * sizeof(Route::Target);
      budget.spend(header.target_count());
      incoming.same_targets =
          incoming.same_targets &&
          (i == 0 || header.route->targets == incoming.headers[0].route->targets);
    }
    incoming.headers.push_back(std::move(header));
  }
  return Step::kDone;
}

Step PublishPath::route_header(Incoming& incoming, Header& header) {
  const std::string& vhost = incoming.session.identity().vhost;
  header.mandatory = parsed_header_.mandatory();
  header.too_large = header.too_large ||
                     parsed_header_.extra_routing_keys_size() > kMaxExtraRoutingKeys ||
                     has_too_many_words(parsed_header_);
  // Rejections repeat the name for each message. A longer name matches no exchange either way.
  header.exchange = parsed_header_.exchange().substr(0, kMaxNameBytes + 1);
  if (header.too_large) {
    header.route = no_route_;
    return Step::kDone;
  }
  header.bad_property = bad_property(parsed_header_.properties()).has_value();
  if (auto refusal = publish_refusal(catalog_.state(), incoming.session.principal(), vhost,
                                     parsed_header_, scheduler_.budget())) {
    header.route = std::move(refusal);
    return Step::kDone;
  }
  bool changed = rewrite_header(incoming.session, header);
  Step step = Step::kDone;
  if (const std::string& queue = parsed_header_.direct_queue(); !queue.empty()) {
    header.exchange.clear();
    step = catalog_.route(vhost, "", {queue, parsed_header_.properties(), nullptr, /*direct=*/true},
                          incoming.walk, scheduler_.budget(), header.route);
    // A returned message keeps the name, so that its publisher can tell which one it is.
    if (step == Step::kRetryLater || !header.route->targets.empty())
      parsed_header_.clear_direct_queue();
    changed = true;
  } else if (header.route == nullptr) {
    step = catalog_.route(vhost, parsed_header_.exchange(), RoutedMessage::of(parsed_header_),
                          incoming.walk, scheduler_.budget(), header.route);
  }
  if (step == Step::kRetryLater) return step;
  if (parsed_header_.properties().mqtt().repeats_since() != 0)
    header.route = sessions_in(*header.route);
  if (auto refusal = refusal_of(incoming, header)) header.route = std::move(refusal);
  changed |= apply_delay(incoming, header);
  if (changed) incoming.replacements[incoming.headers.size()] = parsed_header_.SerializeAsString();
  return Step::kDone;
}

std::shared_ptr<const Route> PublishPath::refusal_of(Incoming& incoming,
                                                     const Header& header) const {
  // An outdated catalog may lack queues and bindings, so it is trusted only for messages that go
  // through the default exchange to a known queue.
  if (!incoming.catalog_current && (!header.exchange.empty() || header.route->targets.empty())) {
    incoming.needs_current_catalog = true;
    incoming.session.ledger()->report_throttle(v1::THROTTLE_CATALOG_UNAVAILABLE, time_.now);
    auto unknown = std::make_shared<Route>();
    unknown->status =
        CatalogView::maybe_missing("no route through exchange " + in_quotes(header.exchange));
    return unknown;
  }
  if (header.route->targets.empty()) return nullptr;
  auto refusal = usage_.refusal(incoming.session.identity().vhost);
  if (refusal && (only_removes_key(*header.route) ||
                  is_urgent_publish(incoming.session.ledger()->options().producer_id,
                                    incoming.batch->bodies().size())))
    return nullptr;
  if (refusal) incoming.session.ledger()->report_throttle(v1::THROTTLE_VHOST_QUOTA, time_.now);
  return refusal;
}

std::shared_ptr<const Route> PublishPath::sessions_in(const Route& route) {
  scheduler_.budget().spend(kListedTargetWork * route.targets.size());
  auto part = std::make_shared<Route>(route);
  std::erase_if(part->targets, [this](const Route::Target& target) {
    return !is_mqtt_session_queue(catalog_.queue_name(target.queue));
  });
  part->count_shards();
  return part;
}

bool PublishPath::only_removes_key(const Route& route) const {
  const v1::Properties& properties = parsed_header_.properties();
  if (properties.expiration() != "0" || properties.delay_ms() != 0 ||
      properties.deliver_at_ms() != 0 || route.targets.size() != 1 || route.targets[0].delayed)
    return false;
  const v1::QueueDefinition* const queue = catalog_.state().find_queue(route.targets[0].queue);
  return queue != nullptr && is_set(*queue, kLastValue);
}

bool PublishPath::apply_delay(Incoming& incoming, Header& header) {
  const std::int64_t delay_ms = exchange_delay_ms(parsed_header_.properties());
  if (delay_ms == 0) return false;
  const auto& targets = header.route->targets;
  scheduler_.budget().spend(targets.size());
  if (std::ranges::none_of(targets, &Route::Target::delayed)) return false;
  if (std::ranges::all_of(targets, &Route::Target::delayed)) {
    parsed_header_.mutable_properties()->set_delay_ms(delay_ms);
    return true;
  }
  v1::MessageHeader delayed = parsed_header_;
  delayed.mutable_properties()->set_delay_ms(delay_ms);
  incoming.delayed_replacements[incoming.headers.size()] = delayed.SerializeAsString();
  header.delayed_route = part_of(*header.route, true);
  header.route = part_of(*header.route, false);
  return false;
}

bool PublishPath::rewrite_batch(Incoming& incoming) {
  const auto rewrite = [&](std::map<std::size_t, std::string>& headers, MessageBatchPtr& result) {
    if (headers.empty()) return true;
    auto rewritten = replace_headers(*incoming.batch, std::exchange(headers, {}));
    if (rewritten) {
      result = *std::move(rewritten);
      return true;
    }
    incoming.session.close(rewritten.status());
    return false;
  };
  return rewrite(incoming.replacements, incoming.batch) &&
         rewrite(incoming.delayed_replacements, incoming.delayed_batch);
}

bool PublishPath::rewrite_header(Session& session, Header& header) {
  const std::string& vhost = session.identity().vhost;
  bool changed = start_history(parsed_header_);
  changed |= remove_untrusted_history(catalog_.state().users(), session.principal(), vhost,
                                      parsed_header_, scheduler_.budget());
  if (!is_reply_queue(parsed_header_.properties().reply_to())) return changed;
  header.no_reply_queue = session.reply_queue().name.empty();
  parsed_header_.mutable_properties()->set_reply_to(session.reply_queue().name);
  return true;
}

void PublishPath::report_routes(const Incoming& incoming) {
  const Session& session = incoming.session;
  const std::uint32_t count = incoming.batch->count();
  for (std::uint32_t begin = 0, end = 0; begin < count; begin = end) {
    const Header& header = incoming.header_of(begin);
    end = incoming.headers.size() == 1 ? count : begin + 1;
    while (end < count && incoming.header_of(end).route == header.route &&
           incoming.header_of(end).exchange == header.exchange)
      ++end;
    if (header.route->status.is_ok() && !header.too_large && !header.is_unused)
      stats_.count_exchange(session, header.exchange, end - begin, header.target_count());
  }
  if (!traces_.active()) return;
  traces_.examine(session.identity().vhost, *incoming.batch, 0, count, {},
                  [&](TraceTable::Entry& trace, std::uint32_t index, v1::TraceEvent& event) {
                    const Header& header = incoming.header_of(index);
                    if (incoming.received.waits_for_space && !incoming.received.includes(index))
                      return;
                    // An MQTT session uses the default exchange only for the internal queues. The
                    // exchange of an unused header is empty too.
                    if (header.exchange.empty() && session.dialect().uses_internal_queues) return;
                    const bool is_invalid =
                        header.too_large || header.bad_property || header.no_reply_queue ||
                        incoming.batch->body_size(index) > limits_.max_message_bytes;
                    event.set_time_ms(incoming.received.time.wall_ms);
                    event.set_kind(v1::TraceEvent::KIND_PUBLISH);
                    event.set_session(session.id().value);
                    event.set_client(client_text(session.describe()));
                    event.set_detail(!header.route->status.is_ok()
                                         ? "rejected: " + printable(header.route->status.message())
                                     : is_invalid ? "rejected: the message is invalid or too large"
                                     : header.target_count() == 0
                                         ? "unroutable"
                                         : "routed to " + counted(header.target_count(), "queue"));
                    trace.add(event);
                  });
}

bool PublishPath::is_uniform(const Incoming& incoming) const {
  if (!incoming.received.selected.empty() || !incoming.over_quota.empty()) return false;
  // Only a mixed batch is divided by the size of its headers.
  if (incoming.is_paced && incoming.batch->count() > 1 &&
      incoming.batch->serialized().size() > kChunkWork)
    return false;
  const Route& first = *incoming.headers[0].route;
  if (!first.status.is_ok() || first.targets.empty()) return false;
  if (!incoming.same_targets || incoming.delayed_batch != nullptr) return false;
  for (const Header& header : incoming.headers) {
    if (header.too_large || header.bad_property || header.no_reply_queue) return false;
  }
  const MessageBatch& batch = *incoming.batch;
  if (batch.bodies().size() <= limits_.max_message_bytes) return true;
  for (std::uint32_t i = 0; i < batch.count(); ++i) {
    if (batch.body_size(i) > limits_.max_message_bytes) return false;
  }
  return true;
}

// Estimates the memory, and with it the time, needed to split the batch among its queues.
bool PublishPath::fan_out_fits(const Incoming& incoming) const {
  // A shard's headers are held in the pending publish, in the outbox and in the serialized frame.
  constexpr std::uint64_t kCopies = 3;
  std::uint64_t bytes = incoming.route_bytes;
  if (bytes > max_fan_out_bytes_) return false;
  const MessageBatch& batch = *incoming.batch;
  if (incoming.uniform) {
    const Route& route = *incoming.headers[0].route;
    bytes += kCopies * incoming.headers[0].copy_count() * batch.serialized().size();
    if (route.partitioned_targets > 1) bytes += route.partitioned_targets * batch.bodies().size();
    const std::uint64_t more_chunks = (batch.count() - 1) / uniform_chunk_size(route);
    if (more_chunks == 0) return bytes <= max_fan_out_bytes_;
    // Each chunk lists the queues again, and copies its bodies and the headers that it uses.
    std::uint64_t header_bytes = 0;
    for (std::uint32_t i = 0; i < batch.count(); ++i) header_bytes += batch.header(i).size();
    header_bytes = std::min(header_bytes, more_chunks * batch.serialized().size());
    bytes += more_chunks * route.targets.size() * sizeof(v1::QueueTarget) +
             route.shard_count * (batch.bodies().size() + header_bytes);
    return bytes <= max_fan_out_bytes_;
  }
  std::vector<bool> seen(incoming.headers.size());
  std::uint64_t work = 0;
  for (std::uint32_t i = 0; i < batch.count() && bytes <= max_fan_out_bytes_; ++i) {
    const Header& header = incoming.header_of(i);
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
  return bytes <= max_fan_out_bytes_;
}

void PublishPath::expect_replies(Incoming& incoming, std::uint32_t begin, std::uint32_t end) {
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

void PublishPath::publish_uniform(Incoming& incoming) {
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
  scheduler_.budget().spend(kListedTargetWork * route.targets.size() +
                            route.shard_count * copied / kCopiedBytesPerWork);
  if (route.shard_count > 1) expect_replies(incoming, begin, begin + count);
  submit(incoming, std::move(parts), incoming.split);
}

std::uint64_t PublishPath::split_work(const Incoming& incoming, std::uint32_t message) {
  const Header& header = incoming.header_of(message);
  if (header.target_count() == 0 || header.bad_property) {
    const bool parsed_again = header.mandatory || header.bad_property;
    return RoutingBudget::header_work(parsed_again ? incoming.batch->header(message).size() : 0);
  }
  const std::uint64_t header_bytes =
      incoming.is_paced ? incoming.batch->serialized().size() / incoming.batch->count() : 0;
  return kListedTargetWork * header.target_count() + header_bytes +
         header.shard_count() * message_cost(*incoming.batch, message) / kCopiedBytesPerWork;
}

// Rejects invalid messages and confirms unroutable ones immediately.
void PublishPath::publish_mixed(Incoming& incoming) {
  const std::uint32_t count = incoming.batch->count();
  const std::uint32_t begin = incoming.next_message;
  std::vector<const Route*> routes;
  bool several_parts = false;
  std::uint64_t work = 0;
  std::uint32_t end = begin;
  for (; end < count && work < kChunkWork; ++end) {
    work += split_work(incoming, end);
    const Header& header = incoming.header_of(end);
    const bool is_sent = incoming.received.includes(end) && !complete_locally(incoming, end);
    routes.push_back(is_sent ? header.route.get() : nullptr);
    several_parts |= routes.back() != nullptr && header.shard_count() > 1;
  }
  incoming.next_message = end;
  scheduler_.budget().spend(work);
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

bool PublishPath::complete_locally(Incoming& incoming, std::uint32_t message) {
  const Header& header = incoming.header_of(message);
  const std::uint64_t seq = incoming.received.first_seq + message;
  const std::uint64_t cost = message_cost(*incoming.batch, message);
  PublishLedger& ledger = *incoming.session.ledger();
  const std::uint32_t size = incoming.batch->body_size(message);
  const auto reject = [&](const v1::Error& error) { ledger.reject(seq, seq, cost, error, {}); };
  if (size > limits_.max_message_bytes) {
    reject(make_error(
        Code::kContentTooLarge, header.exchange,
        fmt::format("the message has {} bytes; the limit is {}", size, limits_.max_message_bytes)));
  } else if (header.too_large) {
    reject(make_error(
        Code::kContentTooLarge, header.exchange,
        fmt::format("the message's header has more than {} bytes or more than {} extra routing "
                    "keys, or a routing key has more than {} words",
                    incoming.session.identity().max_header_bytes, kMaxExtraRoutingKeys,
                    TopicTrie::kMaxKeyWords)));
  } else if (!header.route->status.is_ok()) {
    reject(make_error(header.route->status, header.exchange));
  } else if (header.bad_property) {
    // Parsing cannot fail, because read_headers() has accepted this header.
    v1::MessageHeader parsed;
    parse_header(incoming.batch->header(message), parsed);
    reject(*bad_property(parsed.properties()));
  } else if (header.no_reply_queue) {
    reject(make_error(Code::kPreconditionFailed, "reply_to",
                      "the message requests a direct reply, but the session has no reply consumer; "
                      "consume from amq.reply-to first, and again after each reconnect"));
  } else if (const auto full = incoming.over_quota.find(message);
             full != incoming.over_quota.end()) {
    if (full->second.code() == Code::kResourceError)
      ledger.report_throttle(v1::THROTTLE_VHOST_QUOTA, time_.now);
    reject(make_error(full->second, header.exchange));
  } else if (header.route->targets.empty()) {
    if (header.mandatory) send_return(incoming, message);
    ledger.confirm_unroutable(seq, cost);
  } else {
    return false;
  }
  return true;
}

void PublishPath::send_return(Incoming& incoming, std::uint32_t message) {
  if (incoming.session.dialect().confirms_before_return) flush(incoming.session);
  v1::RouterFrame frame;
  v1::Return& returned = *frame.mutable_return_message();
  returned.set_seq(incoming.received.first_seq + message);
  // Parsing cannot fail, because read_headers() has accepted this header.
  parse_header(incoming.batch->header(message), *returned.mutable_header());
  *returned.mutable_error() =
      make_error(Code::kNoRoute, returned.header().exchange(),
                 fmt::format("no queue is bound to exchange {} for routing key {}",
                             in_quotes(returned.header().exchange()),
                             in_quotes(returned.header().routing_key())));
  const std::vector<SharedBytes> body{incoming.batch->body_run(message, 1)};
  incoming.session.send(frame, &body);
}

void PublishPath::submit(Incoming& incoming, std::vector<ShardPart> parts,
                         const std::shared_ptr<SplitBatch>& split, bool delayed_copy) {
  scheduler_.budget().spend(kShardPartWork * parts.size());
  for (ShardPart& messages : parts) {
    Part part{std::move(messages), split, delayed_copy};
    if (incoming.is_paced) {
      incoming.paced_parts.push_back(std::move(part));
    } else {
      submit(incoming, std::move(part));
    }
  }
}

Step PublishPath::submit_paced(Incoming& incoming) {
  for (std::list<Part>& parts = incoming.paced_parts; !parts.empty(); parts.pop_front()) {
    if (!header_window_.has_room(incoming.session.identity().vhost)) return Step::kRetryLater;
    submit(incoming, std::move(parts.front()));
  }
  return Step::kDone;
}

void PublishPath::submit(Incoming& incoming, Part whole) {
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
  publish->received_at = time_.now;
  publish->waits_for_space = incoming.received.waits_for_space;
  publish->cost = publish->bodies.size() + kMessageCost * publish->count;
  publish->held_bytes = wire.batch().size() + part.positions.size() * sizeof(part.positions[0]);
  publish->overhead_bytes = kPendingPublishBytes + publish->held_bytes;
  if (split != nullptr && !part.positions.empty()) publish->overhead_bytes += publish->cost;
  for (const v1::QueueTarget& target : wire.targets()) {
    const std::uint32_t messages = target.messages().empty()
                                       ? publish->count
                                       : static_cast<std::uint32_t>(target.messages_size());
    stats_.count_queue(incoming.session, QueueId(target.queue_id()), messages);
    publish->pairs += messages;
    publish->overhead_bytes +=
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
  ledger->hold(publish->held_bytes, publish->overhead_bytes);
  partitions_.submit(std::move(publish));
}

// ---- replies from nodes

/// Records which messages of one published batch were rejected, with the error and the queues.
class PublishPath::Refusals {
 public:
  struct Refusal {
    const v1::Error* error = nullptr;
    std::vector<std::string> queues;
  };

  /// Marks every message as refused with `error`.
  Refusals(const PublishPath& path, const PendingPublish& publish, const v1::Error& error)
      : all_{&error, {}} {
    for (const v1::QueueTarget& target : publish.wire.targets()) {
      const std::string name = path.catalog_.queue_name(QueueId(target.queue_id()));
      if (target.messages().empty()) add_queue_name(all_.queues, name);
      for (const std::uint32_t message : target.messages()) {
        add_queue_name(some_[message].queues, name);
      }
    }
  }
  /// Marks the messages listed in confirm.refusals() as refused.
  Refusals(const PublishPath& path, const v1::ShardConfirm& confirm) {
    for (const v1::QueueRefusal& refusal : confirm.refusals()) {
      const std::string name = path.catalog_.queue_name(QueueId(refusal.queue_id()));
      for (const std::uint32_t message : refusal.messages()) {
        Refusal& refused = some_[message];
        if (refused.error == nullptr) refused.error = &refusal.error();
        add_queue_name(refused.queues, name);
      }
    }
  }

  bool empty() const { return all_.error == nullptr && some_.empty(); }
  /// Returns the error and queue names for a refused message, or nullopt if the message was
  /// accepted. `message` is its index in the batch.
  std::optional<Refusal> of(std::uint32_t message) const {
    const auto found = some_.find(message);
    if (all_.error == nullptr) {
      return found == some_.end() ? std::nullopt : std::optional<Refusal>(found->second);
    }
    Refusal refusal = all_;
    if (found == some_.end()) return refusal;
    for (const std::string& queue : found->second.queues) add_queue_name(refusal.queues, queue);
    return refusal;
  }

 private:
  Refusal all_;  // applies to every message if it has an error
  std::map<std::uint32_t, Refusal> some_;
};

void PublishPath::on_stored(const PendingPublish& publish, const v1::ShardConfirm& confirm) {
  confirm_times_.observe(time_.now - publish.received_at, publish.count);
  PublishLedger& ledger = *publish.ledger;
  ledger.release(publish.held_bytes, publish.overhead_bytes);
  if (ledger.closed()) return;
  const Refusals refusals(*this, confirm);
  if (publish.split != nullptr) {
    complete_split(publish, refusals, confirm.durability());
  } else if (publish.wire.seqs().empty() && refusals.empty()) {
    const std::uint64_t first = publish.wire.first_seq();
    ledger.confirm(first, first + publish.count - 1, publish.cost, confirm.durability());
  } else {
    complete_each(publish, refusals, confirm.durability());
  }
  schedule_flush(publish.ledger);
}

void PublishPath::complete_each(const PendingPublish& publish, const Refusals& refusals,
                                v1::Durability durability) {
  PublishLedger& ledger = *publish.ledger;
  std::uint64_t cost = publish.cost;
  for (std::uint32_t i = 0; i < publish.count; ++i) {
    const std::uint64_t seq = publish.seq(i);
    if (const auto refusal = refusals.of(i)) {
      ledger.reject(seq, seq, cost, *refusal->error, refusal->queues);
    } else {
      ledger.confirm(seq, seq, cost, durability);
    }
    cost = 0;
  }
}

void PublishPath::on_refused(const PendingPublish& publish, const v1::Error& error) {
  PublishLedger& ledger = *publish.ledger;
  ledger.release(publish.held_bytes, publish.overhead_bytes);
  if (ledger.closed()) return;
  if (error.code() == static_cast<std::uint32_t>(Code::kStaleEpoch)) {
    if (Session* session = sessions_.find(ledger.options().session)) {
      const bool is_explained = is_fenced(ledger.options().producer_id);
      const char* const context = "a newer session of the same producer id has published: ";
      session->close(Code::kStaleEpoch, (is_explained ? "" : context) + error.text());
    }
    return;
  }
  const Refusals refusals(*this, publish, error);
  if (publish.split != nullptr) {
    complete_split(publish, refusals, v1::DURABILITY_UNSPECIFIED);
  } else {
    complete_each(publish, refusals, v1::DURABILITY_UNSPECIFIED);
  }
  schedule_flush(publish.ledger);
}

void PublishPath::complete_split(const PendingPublish& publish, const Refusals& refusals,
                                 v1::Durability durability) {
  SplitBatch& split = *publish.split;
  for (std::uint32_t i = 0; i < publish.count; ++i) {
    const std::uint32_t position = publish.position(i);
    if (auto refused_here = refusals.of(i)) {
      SplitBatch::Refusal& refusal = split.refused[position];
      if (refusal.queues.empty()) refusal.error = *refused_here->error;
      for (const std::string& queue : refused_here->queues) add_queue_name(refusal.queues, queue);
    }
    split.durability = std::max(split.durability, durability);
    if (--split.pending_shards[position] > 0) continue;
    const std::uint64_t seq = split.first_seq + position;
    const auto refused = split.refused.find(position);
    if (refused == split.refused.end()) {
      publish.ledger->confirm(seq, seq, split.costs[position], split.durability);
    } else {
      publish.ledger->reject(seq, seq, split.costs[position], refused->second.error,
                             refused->second.queues);
      split.refused.erase(refused);
    }
  }
}

void PublishPath::on_waiting(SessionId session, ShardId shard, const std::string& reason) {
  notices_.push_back({session, shard, true, reason});
}

void PublishPath::on_resumed(SessionId session, ShardId shard) {
  notices_.push_back({session, shard, false, {}});
}

// ---- output to clients

void PublishPath::schedule_flush(const std::shared_ptr<PublishLedger>& ledger) {
  if (ledger->listed) return;
  ledger->listed = true;
  ledgers_to_flush_.push_back(ledger);
}

void PublishPath::audit_rejection(const Session& session, const v1::Error& error) const {
  // A forged user_id is a failed precondition.
  const Code code = code_from_number(error.code());
  if (is_refusal(code) || code == Code::kPreconditionFailed)
    audit_.on_refused(session, "publish", error.entity(), Status(code, error.text()));
}

void PublishPath::flush(Session& session) {
  PublishLedger& ledger = *session.ledger();
  if (!ledger.has_results()) return;
  v1::RouterFrame frame;
  ledger.take_results(*frame.mutable_confirm());
  for (const v1::Range& seqs : frame.confirm().confirmed()) counts_.confirmed += count_of(seqs);
  for (const v1::Range& seqs : frame.confirm().unroutable()) counts_.unroutable += count_of(seqs);
  for (v1::Rejected& rejected : *frame.mutable_confirm()->mutable_rejected()) {
    counts_.rejected += count_of(rejected.seqs());
    audit_rejection(session, rejected.error());
    hide_queue_names({catalog_.state(), session.principal(), session.identity().vhost}, rejected);
  }
  if (session.ended()) {
    session.send_before_close(frame);
  } else {
    session.send(frame);
  }
}

void PublishPath::end_session(Session& session) {
  if (const PublishLedger& ledger = *session.ledger();
      ledger.is_blocked(time_.now) && ledger.unconfirmed() > 0)
    log_dropped(session, ledger.unconfirmed(), session.end_reason());
  held_.erase(session.id());
  stats_.end_session(session);
  session.ledger()->close();
  scheduler_.forget(session);
  partitions_.forget(*session.ledger());
}

void PublishPath::end_iteration() {
  if (!order_.empty()) release_ordered();
  partitions_.end_iteration();
  send_notices();
  for (const std::shared_ptr<PublishLedger>& ledger : ledgers_to_flush_) {
    ledger->listed = false;
    if (ledger->closed()) continue;
    if (Session* session = sessions_.find(ledger->options().session)) flush(*session);
  }
  ledgers_to_flush_.clear();
}

void PublishPath::send_notices() {
  for (std::size_t i = 0; i < notices_.size();) {
    const Notice& first = notices_[i];
    v1::RouterFrame frame;
    auto* shards = first.waiting ? frame.mutable_blocked()->mutable_shards()
                                 : frame.mutable_unblocked()->mutable_shards();
    if (first.waiting) {
      frame.mutable_blocked()->set_reason(first.reason);
      frame.mutable_blocked()->set_timeout_ms(shard_timeout_ms_);
    }
    for (; i < notices_.size(); ++i) {
      const Notice& next = notices_[i];
      if (next.session != first.session || next.waiting != first.waiting ||
          next.reason != first.reason) {
        break;
      }
      shards->Add(next.shard.value);
    }
    if (Session* session = sessions_.find(first.session)) session->send(frame);
  }
  notices_.clear();
}

std::uint64_t PublishPath::unconfirmed() const {
  std::uint64_t count = 0;
  sessions_.for_each_active([&](Session& session) { count += session.ledger()->unconfirmed(); });
  return count;
}

std::map<v1::ThrottleReason, std::uint64_t> PublishPath::throttled_sessions() const {
  std::map<v1::ThrottleReason, std::uint64_t> counts;
  sessions_.for_each(
      [&](Session& session) { ++counts[session.ledger()->throttle(time_.now).reason()]; });
  return counts;
}

}  // namespace segue::router
