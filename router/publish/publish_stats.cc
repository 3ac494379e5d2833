#include "router/publish/publish_stats.h"

#include <algorithm>
#include <utility>

namespace segue::router {

namespace {

/// A counter takes about 80 bytes. Beyond the limit, each open session may still have a few, so
/// that one client cannot hide the others.
constexpr std::size_t kMaxPublisherCounters = 32'768;
constexpr std::size_t kGuaranteedCounters = 8;
constexpr std::size_t kMaxClosedPublishers = 1000;
constexpr std::size_t kMaxCountedExchanges = 16'384;
constexpr Duration kPublisherMemory = std::chrono::minutes(10);
constexpr Duration kPublisherSweepInterval = std::chrono::seconds(30);

v1::MessageRate message_rate(const RateMeter& meter, TimePoint now) {
  v1::MessageRate rate;
  rate.set_messages(meter.total());
  rate.set_per_second(meter.rate(now));
  return rate;
}

}  // namespace

PublishStats::Publisher& PublishStats::find_publisher(const Session& session) {
  const auto [at, added] = open_.try_emplace(session.id());
  if (added) {
    at->second.session = session.describe();
    at->second.principal = session.principal().key();
  }
  last_id_ = session.id();
  return *(last_ = &at->second);
}

bool PublishStats::reserve(const Publisher& publisher) {
  const bool has_room = counters_ < kMaxPublisherCounters || publisher.size() < kGuaranteedCounters;
  counters_ += has_room;
  return has_room;
}

void PublishStats::count_exchange(const Session& session, const std::string& exchange,
                                  std::uint64_t messages, std::size_t queues) {
  Publisher& from = publisher(session);
  const auto found = from.exchanges.find(exchange);
  ExchangeUse* use = found != from.exchanges.end() ? &found->second
                     : reserve(from)               ? &from.exchanges[exchange]
                                                   : nullptr;
  if (use != nullptr) use->add(messages, time_.now);
  Exchange* totals = use != nullptr ? use->totals.get() : nullptr;
  if (totals == nullptr) {
    const std::pair key(session.identity().vhost, exchange);
    if (exchanges_.size() >= kMaxCountedExchanges && !exchanges_.contains(key)) return;
    std::shared_ptr<Exchange>& shared = exchanges_[key];
    if (shared == nullptr) shared = std::make_shared<Exchange>();
    if (use != nullptr) use->totals = shared;
    totals = shared.get();
  }
  totals->published.add(messages, time_.now);
  if (queues > 0) {
    totals->routed.add(messages * queues, time_.now);
  } else {
    totals->unroutable.add(messages, time_.now);
  }
}

void PublishStats::end_session(const Session& session) {
  auto entry = open_.extract(session.id());
  if (entry.empty()) return;
  last_id_.reset();
  Publisher& ended = entry.mapped();
  counters_ -= ended.size();
  const std::tuple key(ended.principal, ended.session.vhost(), ended.session.address(),
                       ended.session.client_name());
  if (closed_.size() == kMaxClosedPublishers && !closed_.contains(key)) {
    const auto smallest = std::ranges::min_element(
        closed_, {}, [](const auto& known) { return known.second.session.published(); });
    counters_ -= smallest->second.size();
    closed_.erase(smallest);
  }
  Publisher& sum = closed_[key];
  ended.session.clear_id();
  ended.session.set_published(sum.session.published() + session.ledger()->published());
  sum.session = std::move(ended.session);
  sum.principal = ended.principal;
  const auto merge = [&](const auto& from, auto& to) {
    for (const auto& [destination, counter] : from) {
      if (to.contains(destination) || reserve(sum)) to[destination].add(counter);
    }
  };
  merge(ended.exchanges, sum.exchanges);
  merge(ended.queues, sum.queues);
}

bool PublishStats::forget_idle(Publisher& publisher) {
  const auto is_idle = [this](const auto& entry) {
    return time_.now - entry.second.last() > kPublisherMemory;
  };
  counters_ -=
      std::erase_if(publisher.queues, is_idle) + std::erase_if(publisher.exchanges, is_idle);
  return publisher.size() == 0;
}

void PublishStats::on_tick() {
  if (time_.now < next_sweep_) return;
  next_sweep_ = time_.now + kPublisherSweepInterval;
  last_id_.reset();
  const auto sweep = [this](auto& publishers) {
    for (auto at = publishers.begin(); at != publishers.end();)
      at = forget_idle(at->second) ? publishers.erase(at) : std::next(at);
  };
  sweep(open_);
  sweep(closed_);
  const bool is_crowded = exchanges_.size() >= kMaxCountedExchanges;
  std::erase_if(exchanges_, [&](const auto& entry) {
    return entry.second.use_count() == 1 &&
           (is_crowded ||
            catalog_.state().find_exchange(entry.first.first, entry.first.second) == nullptr);
  });
}

v1::ListPublishersOk PublishStats::list(const std::string& vhost, const v1::ListPublishers& request,
                                        const Shows& shows) const {
  v1::ListPublishersOk found;
  const auto add = [&](const Publisher& from,
                       const RateMeter& counter) -> v1::PublisherDescription& {
    v1::PublisherDescription& added = *found.add_publishers();
    *added.mutable_session() = from.session;
    *added.mutable_published() = message_rate(counter, time_.now);
    added.set_idle_ms(
        static_cast<std::uint64_t>((time_.now - counter.last()) / std::chrono::milliseconds(1)));
    return added;
  };
  if (request.has_session()) {
    const auto from = open_.find(SessionId(request.session()));
    if (from == open_.end() || !shows(from->second.principal)) return found;
    for (const auto& [name, counter] : from->second.exchanges)
      add(from->second, counter).set_exchange(name);
    for (const auto& [id, counter] : from->second.queues) {
      if (found.publishers_size() == 1000)
        break;  // bounds the time for a client with very many queues
      if (const auto* queue = catalog_.state().find_queue(id))
        add(from->second, counter).set_queue(queue->name());
    }
    return found;
  }
  const v1::QueueDefinition* const queue =
      request.has_queue() ? catalog_.state().find_queue(vhost, request.queue()) : nullptr;
  const auto visit = [&](const Publisher& from) {
    if (from.session.vhost() != vhost || !shows(from.principal)) return;
    if (const auto at = from.exchanges.find(request.exchange());
        request.has_exchange() && at != from.exchanges.end())
      add(from, at->second).set_exchange(request.exchange());
    if (queue == nullptr) return;
    if (const auto at = from.queues.find(QueueId(queue->id())); at != from.queues.end())
      add(from, at->second).set_queue(queue->name());
  };
  for (const auto& [id, from] : open_) visit(from);
  for (const auto& [key, from] : closed_) visit(from);
  return found;
}

v1::ListExchangeRatesOk PublishStats::list(const std::string& vhost,
                                           const v1::ListExchangeRates& request) const {
  v1::ListExchangeRatesOk found;
  for (auto at = exchanges_.lower_bound({vhost, request.name()}); at != exchanges_.end(); ++at) {
    if (at->first.first != vhost || (request.has_name() && at->first.second != request.name()))
      break;
    v1::ExchangeRates& rates = *found.add_exchanges();
    rates.set_name(at->first.second);
    *rates.mutable_published() = message_rate(at->second->published, time_.now);
    *rates.mutable_routed() = message_rate(at->second->routed, time_.now);
    *rates.mutable_unroutable() = message_rate(at->second->unroutable, time_.now);
  }
  return found;
}

}  // namespace segue::router
