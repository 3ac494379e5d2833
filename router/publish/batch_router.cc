#include "router/publish/batch_router.h"

#include <fmt/format.h>
#include <google/protobuf/io/coded_stream.h>

#include <algorithm>
#include <utility>

#include "common/base/utf8.h"
#include "common/names/reply_queue.h"
#include "common/proto_helpers/listing.h"
#include "common/proto_helpers/throttle.h"
#include "common/routing/topic_trie.h"
#include "common/rules/catalog_checks.h"
#include "common/rules/queue_kind.h"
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
constexpr std::uint64_t kFilteredTargetWork = 4;  // see RoutingBudget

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

bool gets_delayed_copy(const Route::Target& target) {
  return target.delayed || target.is_also_delayed;
}

/// Returns the part of `route` that gets the delayed copy, or the immediate one.
std::shared_ptr<const Route> part_of(const Route& route, bool delayed) {
  auto part = std::make_shared<Route>(route);
  std::erase_if(part->targets, [&](const Route::Target& one) {
    return delayed ? !gets_delayed_copy(one) : one.delayed;
  });
  part->targets.shrink_to_fit();
  part->count_shards();
  return part;
}

/// Starts a new dead-letter history, unless the message is enqueued with its route. Returns true if
/// that changed the header.
bool start_history(v1::MessageHeader& header) {
  const auto& fields = header.properties().headers();
  const bool republished =
      !fields.empty() && fields.contains("x-death") &&
      (header.direct_queue().empty() || (header.is_moved() && header.republished()));
  if (!republished && !header.republished() && header.died_in().empty()) return false;
  header.set_republished(republished);
  header.clear_died_in();
  return true;
}

}  // namespace

std::optional<v1::Error> BatchRouter::check_header(const Session& session,
                                                   const v1::MessageHeader& header,
                                                   RoutingBudget& budget) const {
  const std::string& vhost = session.identity().vhost;
  if (const auto refusal =
          publish_refusal(context_.catalog, session.principal(), vhost, header, budget)) {
    return make_error(refusal->status, header.exchange());
  }
  if (!header.direct_queue().empty()) return bad_property(header.properties());
  const auto exchange = context_.catalog.entry_exchange(vhost, header.exchange());
  if (!exchange && context_.catalog.complete() &&
      context_.catalog.was_current_at(context_.time.wall_ms)) {
    return make_error(exchange.status(), header.exchange());
  }
  return bad_property(header.properties());
}

bool BatchRouter::is_current(std::int64_t wall_ms) const {
  // The wall clock may have been set back since.
  return context_.catalog.complete() &&
         context_.catalog.was_current_at(std::min(wall_ms, context_.time.wall_ms));
}

void BatchRouter::on_tick() {
  if (is_current(context_.time.wall_ms)) current_at_ = context_.time.now;
}

std::optional<StallAction> BatchRouter::catalog_stall(WhenStalled policy,
                                                      const LoopTime& received) const {
  if (is_current(received.wall_ms)) return std::nullopt;
  // An incomplete catalog has been without a leader since the router started.
  const TimeWaited waited{
      context_.catalog.complete() ? context_.time.now - received.now : Duration::max(),
      context_.time.now - current_at_};
  return decide_stall(policy, StallCause::kCatalog, waited, context_.timeout).action;
}

Result<Step> BatchRouter::route(IncomingBatch& incoming) {
  if (incoming.phase == IncomingBatch::Phase::kNew) begin(incoming);
  if (Result<Step> step = read_headers(incoming); !step || *step == Step::kRetryLater) return step;
  if (incoming.needs_current_catalog && incoming.may_defer) {
    incoming.defer(incoming.received, PublishWait::kCatalog, kNoCatalogLeader,
                   make_throttle(v1::THROTTLE_CATALOG_UNAVAILABLE));
    incoming.phase = IncomingBatch::Phase::kDone;
    return Step::kDone;
  }
  if (!incoming.replacements.empty()) {
    SEGUE_ASSIGN_OR_RETURN(
        batch, replace_headers(*incoming.batch, std::exchange(incoming.replacements, {})));
    incoming.batch = std::move(batch);
  }
  if (!incoming.delayed_replacements.empty()) {
    SEGUE_ASSIGN_OR_RETURN(
        batch, replace_headers(*incoming.batch, std::exchange(incoming.delayed_replacements, {})));
    incoming.delayed_batch = std::move(batch);
  }
  context_.budget.spend(incoming.batch->count());
  return Step::kDone;
}

void BatchRouter::begin(IncomingBatch& incoming) const {
  incoming.phase = IncomingBatch::Phase::kRouting;
  const std::optional<StallAction> action =
      catalog_stall(incoming.received.when_stalled, incoming.received.time);
  incoming.may_defer = action == StallAction::kWait || action == StallAction::kBlock;
  incoming.catalog_current = !action || action == StallAction::kRouteAnyway;
  if (const std::vector<bool>& selected = incoming.received.selected; !selected.empty()) {
    incoming.used_headers.resize(incoming.batch->distinct_headers().size());
    for (std::uint32_t i = 0; i < selected.size(); ++i) {
      if (selected[i]) incoming.used_headers[incoming.batch->header_number(i)] = true;
    }
  }
}

Result<Step> BatchRouter::read_headers(IncomingBatch& incoming) {
  const auto& headers = incoming.batch->distinct_headers();
  incoming.headers.reserve(headers.size());
  const std::string& vhost = incoming.session.identity().vhost;
  const std::uint64_t max_bytes = incoming.session.identity().max_header_bytes;
  RoutingBudget& budget = context_.budget;
  // Set if the previous header's result depends only on these fields.
  std::optional<RoutingFields> previous;
  for (std::size_t i = incoming.headers.size(); i < headers.size(); ++i) {
    if (incoming.route_bytes > context_.max_fan_out_bytes)
      return Step::kDone;  // the batch will be rejected
    if (budget.exhausted()) return Step::kRetryLater;
    HeaderRoute header;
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
    if (plain)
      header.route = context_.catalog.cached_route(vhost, plain->exchange, plain->routing_key);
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
      return Status(Code::kFrameError,
                    fmt::format("publish: header {} of the batch is not a MessageHeader, "
                                "or its tables are nested too deeply",
                                i));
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

Step BatchRouter::route_header(IncomingBatch& incoming, HeaderRoute& header) {
  const std::string& vhost = incoming.session.identity().vhost;
  header.mandatory = parsed_header_.mandatory();
  header.too_large = header.too_large ||
                     parsed_header_.extra_routing_keys_size() > HeaderRoute::kMaxExtraRoutingKeys ||
                     has_too_many_words(parsed_header_);
  // Rejections repeat the name for each message. A longer name matches no exchange either way.
  header.exchange = parsed_header_.exchange().substr(0, kMaxNameBytes + 1);
  if (header.too_large) {
    header.route = no_route_;
    return Step::kDone;
  }
  header.bad_property = bad_property(parsed_header_.properties()).has_value();
  if (auto refusal = publish_refusal(context_.catalog, incoming.session.principal(), vhost,
                                     parsed_header_, context_.budget)) {
    header.route = std::move(refusal);
    return Step::kDone;
  }
  bool changed = rewrite_header(incoming.session, header);
  Step step = Step::kDone;
  if (const std::string& queue = parsed_header_.direct_queue(); !queue.empty()) {
    header.exchange.clear();
    step = context_.catalog.route(vhost, "",
                                  {queue, parsed_header_.properties(), nullptr, /*direct=*/true},
                                  incoming.walk, context_.budget, header.route);
    // A returned message keeps the name, so that its publisher can tell which one it is.
    if (step == Step::kRetryLater || !header.route->targets.empty())
      parsed_header_.clear_direct_queue();
    changed = true;
  } else if (header.route == nullptr) {
    step =
        context_.catalog.route(vhost, parsed_header_.exchange(), RoutedMessage::of(parsed_header_),
                               incoming.walk, context_.budget, header.route);
  }
  if (step == Step::kRetryLater) return step;
  if (parsed_header_.properties().mqtt().repeats_since() != 0 && !parsed_header_.is_moved())
    header.route = repeat_route(*header.route);
  if (auto refusal = refusal_of(incoming, header)) header.route = std::move(refusal);
  changed |= apply_delay(incoming, header);
  // The rejection of a bad property needs the original header.
  if (changed && !header.bad_property)
    incoming.replacements[incoming.headers.size()] = parsed_header_.SerializeAsString();
  return Step::kDone;
}

std::shared_ptr<const Route> BatchRouter::refusal_of(IncomingBatch& incoming,
                                                     const HeaderRoute& header) const {
  if (!incoming.catalog_current && needs_current_catalog(header.exchange, *header.route)) {
    incoming.needs_current_catalog = true;
    if (!may_be_held(incoming.received.when_stalled))
      incoming.session.ledger()->report_throttle(v1::THROTTLE_CATALOG_UNAVAILABLE,
                                                 context_.time.now);
    auto unknown = std::make_shared<Route>();
    unknown->status =
        CatalogView::maybe_missing("no route through exchange " + in_quotes(header.exchange));
    return unknown;
  }
  return quota_.refusal_of(incoming, parsed_header_, *header.route);
}

std::shared_ptr<const Route> BatchRouter::repeat_route(const Route& route) {
  context_.budget.spend(kFilteredTargetWork * route.targets.size());
  auto part = std::make_shared<Route>(route);
  std::erase_if(part->targets, [this](const Route::Target& target) {
    const v1::QueueDefinition* const queue = context_.catalog.state().find_queue(target.queue);
    return queue == nullptr || !traits_of(*queue).receives_repeats;
  });
  part->count_shards();
  return part;
}

bool BatchRouter::apply_delay(IncomingBatch& incoming, HeaderRoute& header) {
  const std::int64_t delay_ms = exchange_delay_ms(parsed_header_.properties());
  if (delay_ms == 0) return false;
  const auto& targets = header.route->targets;
  context_.budget.spend(targets.size());
  if (std::ranges::none_of(targets, gets_delayed_copy)) return false;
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

bool BatchRouter::rewrite_header(Session& session, HeaderRoute& header) {
  const std::string& vhost = session.identity().vhost;
  bool changed = start_history(parsed_header_);
  changed |= remove_untrusted_history(context_.catalog.state().users(), session.principal(), vhost,
                                      parsed_header_, context_.budget);
  if (!is_reply_queue(parsed_header_.properties().reply_to())) return changed;
  header.no_reply_queue = session.reply_queue().name.empty();
  parsed_header_.mutable_properties()->set_reply_to(session.reply_queue().name);
  return true;
}

void BatchRouter::report_routes(const IncomingBatch& incoming) {
  const Session& session = incoming.session;
  const std::uint32_t count = incoming.batch->count();
  for (std::uint32_t begin = 0, end = 0; begin < count; begin = end) {
    const HeaderRoute& header = incoming.header_of(begin);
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
                    const HeaderRoute& header = incoming.header_of(index);
                    if (incoming.received.when_stalled == WhenStalled::kBlock &&
                        !incoming.received.includes(index))
                      return;
                    // An MQTT session uses the default exchange only for the internal queues. The
                    // exchange of an unused header is empty too.
                    if (header.exchange.empty() && session.dialect().uses_internal_queues) return;
                    const bool is_invalid =
                        header.too_large || header.bad_property || header.no_reply_queue ||
                        incoming.batch->body_size(index) > context_.limits.max_message_bytes;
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

}  // namespace segue::router
