#include "router/monitoring/route_explainer.h"

#include <fmt/format.h>

#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/utf8.h"
#include "common/names/mqtt_names.h"
#include "common/names/mqtt_topics.h"
#include "common/proto_helpers/mqtt_binding.h"
#include "common/rules/catalog_checks.h"
#include "common/rules/queue_arguments.h"
#include "common/rules/queue_policies.h"
#include "common/text/number_format.h"
#include "common/text/suggestion.h"
#include "router/catalog/access.h"
#include "router/publish/extra_keys.h"

namespace segue::router {

namespace {

constexpr int kMaxRouteSteps = 200;
/// Limits the bindings of one queue or exchange that are searched for a key to show.
constexpr std::size_t kMaxSearchedBindings = 50;
constexpr std::uint64_t kSearchedBindingWork = 300;
/// The work of comparing a binding key with a filter: a constant, plus a part of their sizes'
/// product.
constexpr std::uint64_t kOverlapWork = 60;
constexpr std::uint64_t kOverlapBytesPerWork = 16;
constexpr std::size_t kMaxExplainedHeaderBytes = 16 << 10;

}  // namespace

/// The progress of one request. Each step of the result is visited once, in order.
class RouteExplainer::Explanation {
 public:
  Explanation(RequestContext request, const v1::MessageHeader& header, CatalogView& catalog,
              RoutingBudget& budget, bool may_be_topic)
      : context(std::move(request)),
        catalog_(catalog),
        state_(catalog.state()),
        budget_(budget),
        header_(header),
        topic_(header_.properties().mqtt().topic()) {
    route_.set_may_be_topic(may_be_topic);
    add_exchange(0, v1::RouteStep::VIA_PUBLISH, header.exchange(), header.routing_key());
    walk_.record_hops(kMaxRouteSteps);
  }

  /// Returns kRetryLater if the budget ran out. Otherwise sends the reply.
  Step advance(const Principal& user) {
    const Visibility visible(state_, user, context.vhost(), &budget_);
    for (; next_ < route_.steps_size(); ++next_) {
      if (budget_.exhausted()) return Step::kRetryLater;
      const v1::RouteStep::Via via = route_.steps(next_).via();
      const bool is_entry =
          via == v1::RouteStep::VIA_PUBLISH || via == v1::RouteStep::VIA_DEAD_LETTER;
      if (is_entry && (is_filter() ? follow_filter() : follow_exchange()) == Step::kRetryLater)
        return Step::kRetryLater;
      if (complete_step(visible) == Step::kRetryLater) return Step::kRetryLater;
    }
    v1::Reply reply;
    *reply.mutable_explain_route_ok() = std::move(route_);
    context.reply(std::move(reply));
    return Step::kDone;
  }

  const RequestContext context;

 private:
  /// Returns true if the request is about a topic filter instead of one message.
  bool is_filter() const { return has_wildcard(topic_); }

  /// A dead letter that gets a new routing key loses the keys of CC and BCC.
  RoutedMessage message_with(const std::string& key) const {
    return {key, header_.properties(),
            key == header_.routing_key() ? &header_.extra_routing_keys() : nullptr};
  }

  /// Returns false if the result is full.
  bool add(int from, v1::RouteStep::Via via, const std::string& type, const std::string& name,
           const std::string& key) {
    route_.set_truncated(route_.steps_size() == kMaxRouteSteps);
    if (route_.truncated()) return false;
    v1::RouteStep& step = *route_.add_steps();
    step.set_from(static_cast<std::uint32_t>(from));
    step.set_via(via);
    step.set_type(type);
    step.set_name(name);
    keys_.push_back(key);
    return true;
  }

  bool add_exchange(int from, v1::RouteStep::Via via, const std::string& name,
                    const std::string& key) {
    const v1::ExchangeDefinition* const exchange = state_.find_exchange(context.vhost(), name);
    return add(from, via, exchange == nullptr ? "" : exchange->type(), name, key);
  }

  /// Adds the steps of the message that enters the current exchange. Returns kRetryLater if the
  /// budget ran out.
  Step follow_exchange() {
    const std::string name = route_.steps(next_).name();
    const std::string key = keys_[static_cast<std::size_t>(next_)];
    const v1::ExchangeDefinition* const entry = state_.find_exchange(context.vhost(), name);
    if (entry == nullptr) {
      walk_.abandon();  // the exchange may have been deleted during a pause
      return Step::kDone;
    }
    if (entered_.contains({name, key})) {
      repeated_.insert(next_);
      return Step::kDone;
    }
    if (catalog_.match(*entry, message_with(key), walk_, budget_) == Step::kRetryLater)
      return Step::kRetryLater;
    entered_.emplace(name, key);
    if (next_ == 0) route_.set_queues(walk_.destinations().size());
    std::vector<RouteWalk::Hop> hops = walk_.hops();
    for (const Destination& destination : walk_.destinations()) {
      if (name.empty()) hops.push_back({"", destination.queue, ""});
    }
    std::map<std::string, int> positions{{name, next_}};
    std::set<std::tuple<int, QueueId, std::string>> seen;
    for (const RouteWalk::Hop& hop : hops) {
      const int from = positions[hop.from];
      if (!seen.emplace(from, hop.queue, hop.exchange).second) continue;
      if (hop.queue != QueueId()) {
        if (const v1::QueueDefinition* queue = state_.find_queue(hop.queue))
          add(from, v1::RouteStep::VIA_BINDING, "queue", queue->name(), key);
      } else if (add_exchange(
                     from,
                     hop.is_alternate ? v1::RouteStep::VIA_ALTERNATE : v1::RouteStep::VIA_BINDING,
                     hop.exchange, key) &&
                 !positions.emplace(hop.exchange, route_.steps_size() - 1).second) {
        repeated_.insert(route_.steps_size() - 1);
      }
      if (!hop.is_alternate) matched_.insert(from);
    }
    return Step::kDone;
  }

  /// Adds a step for each binding that some topic of the filter would pass. They are not followed
  /// further, because that depends on the topic. Returns kRetryLater if the budget ran out.
  Step follow_filter() {
    const std::set<std::uint64_t>& numbers =
        state_.bindings_from(context.vhost(), header_.exchange());
    for (auto number = numbers.upper_bound(last_binding_); number != numbers.end(); ++number) {
      if (budget_.exhausted()) return Step::kRetryLater;
      const v1::BindingDefinition& binding = *state_.find_binding(last_binding_ = *number);
      const std::string& key = binding.routing_key();
      budget_.spend(kOverlapWork + key.size() * topic_.size() / kOverlapBytesPerWork);
      const std::string filter = stored_filter(key, binding.arguments());
      const bool overlaps =
          filter.empty() ? keys_overlap(key, header_.routing_key())
                         : keys_overlap(level_key_of_topic(filter), level_key_of_topic(topic_));
      if (!overlaps || key == kMqttMembershipKey) continue;
      const bool is_queue = binding.to_exchange().empty();
      if (is_queue) overlapping_.insert(state_.find_queue(context.vhost(), binding.queue())->id());
      if (is_queue ? add(0, v1::RouteStep::VIA_BINDING, "queue", binding.queue(), key)
                   : add_exchange(0, v1::RouteStep::VIA_BINDING, binding.to_exchange(), key)) {
        v1::RouteStep& step = *route_.mutable_steps()->rbegin();
        step.set_key(key);
        step.set_filter(filter);
        matched_.insert(0);
      }
    }
    route_.set_queues(overlapping_.size());
    return Step::kDone;
  }

  /// Adds the current step's key and note, or hides it. Returns kRetryLater if the budget ran out.
  Step complete_step(const Visibility& visible) {
    v1::RouteStep& step = *route_.mutable_steps(next_);
    const std::string key = keys_[static_cast<std::size_t>(next_)];
    const bool is_queue = step.type() == "queue";
    if (is_queue ? !visible.queue(step.name())
                 : !step.name().empty() && !visible.exchange(step.name())) {
      step.set_hidden(true);
      step.clear_name();
      step.clear_key();
      step.clear_filter();
      return Step::kDone;
    }
    if (is_filter() && next_ > 0) return Step::kDone;
    if (is_queue && follow_dead_letters(step.name(), key) == Step::kRetryLater)
      return Step::kRetryLater;
    const v1::RouteStep& from = route_.steps(static_cast<int>(step.from()));
    if (step.via() == v1::RouteStep::VIA_BINDING && !from.hidden())
      set_binding_key(from.name(), key, step);
    if (step.via() == v1::RouteStep::VIA_PUBLISH || step.via() == v1::RouteStep::VIA_DEAD_LETTER)
      step.set_key(key);
    const v1::ExchangeDefinition* const exchange =
        state_.find_exchange(context.vhost(), step.name());
    if (is_queue && !step.filter().empty() && !topic_.empty() && key == header_.routing_key() &&
        !filter_matches(step.filter(), topic_)) {
      step.set_note("the filter matches only the routing key, so the message is discarded");
      if (step.from() == 0) route_.set_queues(route_.queues() - 1);
    } else if (!is_queue && exchange == nullptr) {
      step.set_note("the exchange does not exist");
    } else if (next_ == 0 && exchange->internal()) {
      step.set_note("the exchange is internal, so clients cannot publish to it");
    } else if (repeated_.contains(next_)) {
      step.set_note("already shown");
    } else if (!is_queue && !matched_.contains(next_) && !route_.truncated()) {
      step.set_note(why_unmatched(step.name(), key, visible));
    }
    return Step::kDone;
  }

  Step follow_dead_letters(const std::string& name, const std::string& key) {
    const v1::QueueDefinition* const queue = state_.find_queue(context.vhost(), name);
    if (queue == nullptr) {
      matches_ = {};
      return Step::kDone;
    }
    const Policies& policies = state_.policies();
    const Step matched = policies.match_some(policy_target(*queue), context.vhost(), name, matches_,
                                             [] { return true; });
    // One call takes a few milliseconds at most.
    const std::uint64_t work = policies.size(context.vhost()).steps * name.size() +
                               static_cast<std::uint64_t>(matches_.work.total);
    budget_.spend(kSearchedBindingWork + std::min<std::uint64_t>(work, 500'000));
    if (matched == Step::kRetryLater) return matched;
    const v1::QueueDefinition effective = with_policies(*queue, std::exchange(matches_, {}));
    if (value_of(effective, kDeadLetterExchange) == nullptr) return Step::kDone;
    const bool has_own_key = value_of(effective, kDeadLetterRoutingKey) != nullptr;
    add_exchange(next_, v1::RouteStep::VIA_DEAD_LETTER, text_of(effective, kDeadLetterExchange),
                 has_own_key ? text_of(effective, kDeadLetterRoutingKey) : key);
    return Step::kDone;
  }

  /// Calls `visit` for the first of the bindings until it returns true.
  template <typename Visit>
  void search(const std::set<std::uint64_t>& numbers, const Visit& visit) {
    std::size_t searched = 0;
    for (const std::uint64_t number : numbers) {
      budget_.spend(kSearchedBindingWork);
      if (++searched > kMaxSearchedBindings || visit(*state_.find_binding(number))) return;
    }
  }

  /// The routing tables return only destinations, so this tries each binding to the step alone.
  void set_binding_key(const std::string& source, const std::string& key, v1::RouteStep& step) {
    const std::string& vhost = context.vhost();
    const v1::ExchangeDefinition* const exchange = state_.find_exchange(vhost, source);
    if (exchange == nullptr) return;
    search(step.type() == "queue" ? state_.bindings_to(vhost, step.name())
                                  : state_.bindings_to_exchange(vhost, step.name()),
           [&](const v1::BindingDefinition& binding) {
             if (binding.exchange() != source) return false;
             const auto table = make_exchange_router(exchange->type(), exchange->arguments());
             if (!table || !(*table)->bind({BindingNumber(1), QueueId(1), "", binding.routing_key(),
                                            binding.arguments()}))
               return false;
             const RoutedMessage message{key, header_.properties()};
             std::vector<RouteTarget> targets;
             budget_.spend(4 * binding.ByteSizeLong());
             for (std::size_t part = 0; part < (*table)->step_count(message); ++part)
               budget_.spend((*table)->match_step(message, part, targets));
             if (targets.empty()) return false;
             step.set_key(binding.routing_key());
             step.set_filter(stored_filter(binding.routing_key(), binding.arguments()));
             // Another subscription of the session may match the topic exactly.
             return topic_.empty() || step.filter().empty() ||
                    filter_matches(step.filter(), topic_);
           });
  }

  std::string why_unmatched(const std::string& exchange, const std::string& key,
                            const Visibility& visible) {
    if (exchange.empty()) return fmt::format("there is no queue named {}", in_quotes(key));
    const std::set<std::uint64_t>& numbers = state_.bindings_from(context.vhost(), exchange);
    if (numbers.empty()) return "the exchange has no bindings";
    std::vector<std::string_view> keys;
    search(numbers, [&](const v1::BindingDefinition& binding) {
      if (binding.routing_key() != key &&
          (binding.queue().empty() ? visible.exchange(binding.to_exchange())
                                   : visible.queue(binding.queue())))
        keys.push_back(binding.routing_key());
      return false;
    });
    const auto closest = closest_match(key, keys);
    if (closest && !topic_.empty() && next_ == 0)
      return "no subscription matches; the closest is " +
             in_quotes(guess_filter(std::string(*closest)));
    return fmt::format("no binding matches{}",
                       closest ? "; the closest binding key is " + in_quotes(*closest)
                               : fmt::format(" ({} tried)", grouped(numbers.size())));
  }

  CatalogView& catalog_;
  const CatalogState& state_;
  RoutingBudget& budget_;
  const v1::MessageHeader header_;
  const std::string& topic_;        // empty unless the request is about an MQTT topic or filter
  std::uint64_t last_binding_ = 0;  // that follow_filter() has examined
  std::set<std::uint64_t> overlapping_;  // the ids of the queues that it has found
  v1::ExplainRouteOk route_;
  std::vector<std::string> keys_;  // the routing key of the message at each step
  int next_ = 0;
  RouteWalk walk_;
  Policies::Matches matches_;  // of the current step, while their search is paused
  std::set<std::pair<std::string, std::string>> entered_;  // exchanges, each with a routing key
  std::set<int> matched_;                                  // the steps with a matching binding
  std::set<int> repeated_;  // the steps that continue elsewhere in the result
};

RouteExplainer::RouteExplainer(std::string mqtt_exchange, CatalogView& catalog,
                               SessionTable& sessions)
    : mqtt_exchange_(std::move(mqtt_exchange)), catalog_(catalog), sessions_(sessions) {}

RouteExplainer::~RouteExplainer() = default;

Status RouteExplainer::translate_topic(const RequestContext& context, v1::MessageHeader& header) {
  const std::string& topic = header.properties().mqtt().topic();
  SEGUE_RETURN_IF_ERROR(check_topic_filter(topic));
  header.set_exchange(mqtt_exchange_);
  header.set_routing_key(routing_key_of_topic(topic));
  v1::Request translated;
  *translated.mutable_explain_route() = header;
  return check_request(catalog_.state(), sessions_.find(context.session())->principal(),
                       context.vhost(), translated, budget_);
}

void RouteExplainer::explain(const RequestContext& context, v1::MessageHeader header) {
  const bool is_topic = !header.properties().mqtt().topic().empty();
  if (is_topic) {
    if (const Status valid = translate_topic(context, header); !valid)
      return context.fail(valid, "");
  }
  const bool may_be_topic = !is_topic && header.exchange() == mqtt_exchange_ &&
                            header.routing_key().find('/') != std::string::npos &&
                            check_topic_filter(header.routing_key());
  if (catalog_.state().find_exchange(context.vhost(), header.exchange()) == nullptr)
    return context.fail(catalog_.not_found(no_such_object("exchange", header.exchange())),
                        header.exchange());
  if (header.routing_key().size() > kMaxNameBytes ||
      header.ByteSizeLong() > kMaxExplainedHeaderBytes) {
    return context.fail(Code::kPreconditionFailed, "",
                        "the routing key may have at most 255 bytes, and the headers 16 KiB");
  }
  if (const Status keys = read_extra_keys(header); !keys)
    return context.fail(keys, header.exchange());
  pending_.push_back(
      std::make_unique<Explanation>(context, header, catalog_, budget_, may_be_topic));
  run();
}

void RouteExplainer::on_tick() {
  budget_.refill();
  run();
}

void RouteExplainer::run() {
  while (!pending_.empty() && !budget_.exhausted()) {
    std::unique_ptr<Explanation> next = std::move(pending_.front());
    pending_.pop_front();
    const Session* const session = sessions_.find(next->context.session());
    if (session != nullptr && next->advance(session->principal()) == Step::kRetryLater)
      pending_.push_back(std::move(next));
  }
}

}  // namespace segue::router
