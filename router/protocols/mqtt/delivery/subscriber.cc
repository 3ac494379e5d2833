#include "router/protocols/mqtt/delivery/subscriber.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/names/mqtt_names.h"
#include "common/names/mqtt_topics.h"
#include "common/rules/catalog_checks.h"
#include "common/rules/queue_arguments.h"
#include "router/catalog/access.h"

namespace segue::router::mqtt {

namespace {

// Limits the subscriptions whose retained messages wait for a client that does not read them.
constexpr std::size_t kMaxRetainedScans = 10'000;
// The work of a filter that needs no request. See WireContext::spend().
constexpr std::size_t kFilterWork = 500;
// The filters whose requests are in flight together.
constexpr std::size_t kMaxFiltersAhead = 256;
constexpr int kMaxDescribedSubscriptions = 1000;
constexpr Duration kRightsCheckInterval = std::chrono::seconds(1);

template <typename Request>
void copy_binding(const v1::BindingDefinition& binding, Request& request) {
  request.set_exchange(binding.exchange());
  request.set_queue(binding.queue());
  request.set_routing_key(binding.routing_key());
  *request.mutable_arguments() = binding.arguments();
}

v1::Request bind_request(const v1::BindingDefinition& binding) {
  v1::Request message;
  copy_binding(binding, *message.mutable_bind());
  return message;
}

v1::Request unbind_request(const v1::BindingDefinition& binding) {
  v1::Request message;
  copy_binding(binding, *message.mutable_unbind());
  return message;
}

}  // namespace

void Subscriber::start(Type type, Subscribe packet) {
  job_ = std::make_unique<Job>(Job{type});
  join(std::move(packet));
}

bool Subscriber::has_room_to_join() const {
  return !idle() && !job_->is_prepared && job_->entries.size() < kMaxFiltersAhead;
}

void Subscriber::join(Subscribe packet) {
  const std::size_t begin = job_->entries.size();
  job_->packets.push_back({packet.packet_id, begin, begin + packet.entries.size()});
  for (Subscribe::Entry& wanted : packet.entries) {
    // A QoS 2 exchange could not move to another member of the group.
    if (is_shared_filter(wanted.filter))
      wanted.options.qos = std::min<std::uint8_t>(wanted.options.qos, 1);
    if (context_.client.is_bridge) {
      wanted.options.no_local = !is_shared_filter(wanted.filter);
      wanted.options.retain_as_published = true;
    }
    job_->bytes += sizeof wanted + wanted.filter.size();
    job_->entries.push_back(std::move(wanted));
  }
}

void Subscriber::resume(std::function<void()> done) {
  const Client& client = context_.client;
  reviewed_rights_ =
      context_.services.catalog.state().users().rights_hash(client.principal.key(), client.vhost);
  if (!queue_.is_resumed()) return done();
  loaded_through_ = 0;
  job_ = std::make_unique<Job>(Job{Type::kSubscribe, std::move(done)});
}

Step Subscriber::load_bindings() {
  const CatalogState& catalog = context_.services.catalog.state();
  const std::set<std::uint64_t>& numbers =
      catalog.bindings_to(context_.client.vhost, queue_.name());
  for (auto number = numbers.upper_bound(*loaded_through_); number != numbers.end(); ++number) {
    if (context_.must_yield()) return Step::kRetryLater;
    context_.spend(kFilterWork);
    loaded_through_ = *number;
    const v1::BindingDefinition& binding = *catalog.find_binding(*number);
    // An earlier connection may have read retained messages until this one began.
    if (binding.exchange() == context_.services.config.mqtt.exchange)
      table_.restore(binding, /*read_at=*/context_.client.fence->epoch());
  }
  return Step::kDone;
}

Step Subscriber::prepare() {
  if (!job_->on_reviewed && queue_.await_earlier_changes() == Step::kRetryLater)
    return Step::kRetryLater;
  // This runs again for the first packet, because an earlier connection may have added bindings.
  if (loaded_through_ && load_bindings() == Step::kRetryLater) return Step::kRetryLater;
  job_->is_prepared = true;
  if (job_->on_reviewed) {
    for (const auto& [filter, subscription] : table_.all())
      job_->entries.push_back({filter, subscription.options});
    return Step::kDone;
  }
  loaded_through_.reset();
  for (const Subscribe::Entry& wanted : job_->entries) table_.adopt(wanted.filter);
  if (job_->type == Type::kSubscribe && queue_.id() != 0 && retained_.has_store())
    backlog_.measure([] {});
  return Step::kDone;
}

void Subscriber::advance() {
  start_review_if_due();
  // Earlier publishes come first, so that a subscription finds their retained messages.
  while (!idle() && context_.pending_requests == 0 && context_.batches.empty() &&
         !context_.failure && !context_.must_yield()) {
    context_.spend(kFilterWork);
    if (!job_->is_prepared) {
      if (prepare() == Step::kRetryLater) return;
    } else if (!job_->packets.empty() && job_->reasons.size() == job_->packets.front().end) {
      answer();
    } else if (job_->reasons.size() == job_->entries.size()) {
      if (const std::unique_ptr<Job> job = std::move(job_); job->on_reviewed) job->on_reviewed();
      start_review_if_due();
    } else if (job_->on_reviewed) {
      review_filter();
    } else if (queue_.id() != 0 && job_->sent_ahead <= job_->reasons.size() &&
               job_->reasons.size() + 1 < job_->entries.size()) {
      send_ahead();
    } else if (job_->type == Type::kSubscribe) {
      subscribe();
    } else if (table_.find(entry().filter) == nullptr) {
      end_filter({Reason::kNoSubscriptionExisted});
    } else {
      remove_bindings();
    }
  }
}

// ---- reviews

void Subscriber::start_review_if_due() {
  const Client& client = context_.client;
  // A suspended group sends no delivery that would wake the connection, so keep checking.
  if (context_.services.time.now >= check_rights_at_) {
    check_rights_at_ = context_.services.time.now + kRightsCheckInterval;
    if (std::exchange(retries_join_, false)) reviewed_rights_.reset();
  }
  if (!has_catalog_user() && reviewed_rights_) return;
  const Users& users = context_.services.catalog.state().users();
  const std::size_t rights = users.rights_hash(client.principal.name, client.vhost);
  if (reviewed_rights_ == rights) return;
  reviewed_rights_.reset();
  if (!idle() || !context_.accepted || !context_.delivering) return;
  // A user who has lost the whole session is about to be disconnected. A review would discard the
  // session's backlog meanwhile.
  const Rights user(users, client.principal, &context_.turn);
  if (!user.may_enter(client.vhost) ||
      (queue_.id() != 0 && !user.may(client.vhost, Rights::Right::kRead, queue_.name())))
    return;
  reviewed_rights_ = rights;
  check_rights_at_ = TimePoint::max();
  job_ = std::make_unique<Job>(Job{Type::kSubscribe, [] {}});
}

void Subscriber::review_filter() {
  Subscription& subscription = *table_.find(entry().filter);
  if (const Status allowed = context_.check_read_right(subscription.key); !allowed)
    return end_filter({Reason::kNotAuthorized, allowed.message()});
  if (is_shared_filter(subscription.filter) && subscription.consumer == 0) return subscribe();
  subscription.is_suspended = false;
  end_filter({});
}

void Subscriber::suspend(const Outcome& cause) {
  Subscription& subscription = *table_.find(entry().filter);
  // The other members of the group then get the messages that this one has not been sent.
  cancel(std::exchange(subscription.consumer, 0));
  if (is_shared_filter(subscription.filter)) {
    retries_join_ |= cause.reason != Reason::kNotAuthorized;
    if (retries_join_ || has_catalog_user())
      check_rights_at_ = context_.services.time.now + kRightsCheckInterval;
  }
  if (std::exchange(subscription.is_suspended, true)) return;
  context_.services.log.warn("mqtt_subscription_suspended", {{"vhost", context_.client.vhost},
                                                             {"client", context_.client.id},
                                                             {"filter", subscription.filter},
                                                             {"reason", cause.text}});
}

void Subscriber::describe(v1::MqttConnection& connection) const {
  if (refusal_ != nullptr) connection.set_refusal(refusal_->second);
  for (const auto& [filter, subscription] : table_.all()) {
    if (connection.subscriptions_size() == kMaxDescribedSubscriptions) return;
    v1::MqttSubscription& described = *connection.add_subscriptions();
    described.set_filter(filter);
    described.set_qos(subscription.options.qos);
    described.set_no_local(subscription.options.no_local);
    described.set_retain_as_published(subscription.options.retain_as_published);
    described.set_id(subscription.options.id);
    // Check the rights now, because an idle connection has not reviewed them yet.
    described.set_suspension(context_.check_read_right(subscription.key).message());
    if (described.suspension().empty() && is_shared_filter(filter) && subscription.is_suspended)
      described.set_suspension("its group cannot be joined; the router's log has the reason");
  }
}

// ---- requests

void Subscriber::send_ahead() {
  const CatalogState& catalog = context_.services.catalog.state();
  const std::size_t first = job_->reasons.size();
  const std::size_t end = std::min(job_->entries.size(), first + kMaxFiltersAhead);
  for (job_->sent_ahead = first; job_->sent_ahead < end; ++job_->sent_ahead) {
    context_.spend(kFilterWork);
    const Subscribe::Entry& wanted = job_->entries[job_->sent_ahead];
    if (job_->type == Type::kUnsubscribe) {
      unbind_ahead(wanted.filter);
      continue;
    }
    // No binding may be left of a filter that subscribe() refuses.
    const std::size_t earlier = job_->sent_ahead - first;
    if (is_shared_filter(wanted.filter) || wanted.filter.size() > kMaxTopicBytes ||
        !table_.has_room(wanted.filter, earlier) ||
        retained_.scans().size() + earlier >= kMaxRetainedScans)
      continue;
    const v1::BindingDefinition binding = session_binding(wanted);
    if (catalog.find_binding(binding) == nullptr)
      send_ahead(bind_request(binding), [this, filter = wanted.filter] { unbind_ahead(filter); });
  }
}

void Subscriber::unbind_ahead(const std::string& filter) {
  const Subscription* const subscription = table_.find(filter);
  if (subscription == nullptr) return;
  for (const std::uint64_t number : subscription->bindings) {
    if (const auto* const binding = context_.services.catalog.state().find_binding(number))
      send_ahead(unbind_request(*binding));
  }
}

void Subscriber::send_ahead(v1::Request message, std::function<void()> on_success) {
  if (!may_send(message)) return;
  ++context_.pending_requests;
  context_.requests.send_once(std::move(message), [this, next = std::move(on_success)](
                                                      const v1::Reply& reply, const SharedBytes&) {
    --context_.pending_requests;
    if (next && !reply.has_error() && !context_.failure) next();
  });
}

bool Subscriber::may_send(const v1::Request& message) const {
  const Session* const session = context_.link.session();
  return session != nullptr &&
         check_request(context_.services.catalog.state(), session->principal(),
                       context_.client.vhost, message, context_.turn);
}

std::optional<v1::Request> Subscriber::forbidden_request() const {
  std::vector<v1::Request> requests;
  const bool shared = is_shared_filter(entry().filter);
  if (shared) requests = {bind_request(shared_binding()), shared_consume()};
  if (!shared || queue_.is_durable()) requests.push_back(bind_request(session_binding(entry())));
  for (v1::Request& message : requests) {
    if (!may_send(message)) return std::move(message);
  }
  return std::nullopt;
}

void Subscriber::request(v1::Request message, Action next) {
  context_.request(std::move(message), [this, next](const v1::Reply& reply, const SharedBytes&) {
    if (reply.has_error()) return end_filter(outcome_of(reply.error()));
    if (reply.queue_declare_ok().created()) job_->has_new_queue = true;
    if (reply.has_consume_ok()) job_->consumer = reply.consume_ok().consumer();
    (this->*next)();
  });
}

v1::BindingDefinition Subscriber::binding_of(const std::string& queue, std::string key) const {
  v1::BindingDefinition binding;
  binding.set_vhost(context_.client.vhost);
  binding.set_exchange(context_.services.config.mqtt.exchange);
  binding.set_queue(queue);
  binding.set_routing_key(std::move(key));
  return binding;
}

v1::BindingDefinition Subscriber::session_binding(const Subscribe::Entry& wanted) const {
  const std::string& filter = wanted.filter;
  v1::BindingDefinition binding = binding_of(
      queue_.name(), is_shared_filter(filter) ? kMqttMembershipKey : routing_key_of_topic(filter));
  *binding.mutable_arguments() = binding_arguments(filter, wanted.options);
  return binding;
}

v1::BindingDefinition Subscriber::shared_binding() const {
  const std::string filter(without_group(entry().filter));
  v1::BindingDefinition binding = binding_of(shared_queue(), routing_key_of_topic(filter));
  (*binding.mutable_arguments())[kMqttFilterArgument].set_string_value(filter);
  return binding;
}

v1::Request Subscriber::shared_consume() const {
  v1::Request message;
  v1::Consume& consume = *message.mutable_consume();
  consume.set_queue(shared_queue());
  // Prefetch no more than the client accepts, so that other members of the group can take the rest.
  consume.set_prefetch_count(context_.prefetch_count());
  return message;
}

void Subscriber::bind(const v1::BindingDefinition& binding, bool exists, Action next) {
  v1::Request message = bind_request(binding);
  const CatalogState& catalog = context_.services.catalog.state();
  // Without the permission, send the request anyway, so that its refusal is audited.
  if ((exists || catalog.find_binding(binding) != nullptr) && may_send(message))
    return (this->*next)();
  request(std::move(message), next);
}

void Subscriber::cancel(std::uint64_t consumer) {
  if (consumer == 0) return;
  v1::Request message;
  message.mutable_cancel()->set_consumer(consumer);
  // An error means that the consumer has already ended.
  context_.request(std::move(message), [](const v1::Reply&, const SharedBytes&) {});
}

// ---- the steps for one filter

void Subscriber::subscribe() {
  const std::string& filter = entry().filter;
  const bool shared = is_shared_filter(filter);
  if (filter.size() > kMaxTopicBytes || (shared && shared_queue().size() > kMaxNameBytes)) {
    return end_filter(
        {Reason::kInvalidFilter, "a filter may have 255 bytes, and a shared one 251 bytes"});
  }
  if (!table_.has_room(filter) || retained_.scans().size() >= kMaxRetainedScans) {
    return end_filter({Reason::kQuotaExceeded,
                       "a session may have 10,000 subscriptions, of which 1,000 may be shared or "
                       "have wildcards"});
  }
  // A filter that will be refused must not create a queue first. The refusal is audited.
  if (shared || queue_.id() == 0) {
    if (std::optional<v1::Request> forbidden = forbidden_request())
      return request(*std::move(forbidden), &Subscriber::subscribe);
  }
  if (!shared) return open_session_queue();
  // The queue must outlast the session of every member.
  const std::int64_t expiry_ms =
      std::max(queue_expiry_ms(context_.client.session_expiry_seconds), queue_expiry_ms(0));
  const v1::QueueDefinition* const queue = context_.find_queue(shared_queue());
  if (queue != nullptr && number_of(*queue, kExpires).value_or(INT64_MAX) >= expiry_ms)
    return bind_shared_queue();
  request(declare_with_expiry(shared_queue(), true, expiry_ms, queue),
          &Subscriber::bind_shared_queue);
}

void Subscriber::bind_shared_queue() {
  bind(shared_binding(), /*exists=*/false, &Subscriber::consume_shared_queue);
}

void Subscriber::consume_shared_queue() {
  const Subscription* const current = table_.find(entry().filter);
  if (current != nullptr && current->consumer != 0) return open_session_queue();
  request(shared_consume(), &Subscriber::open_session_queue);
}

void Subscriber::open_session_queue() {
  // Only a kept session needs to remember its shared subscriptions.
  if (is_shared_filter(entry().filter) && !queue_.is_durable()) return add_subscription();
  queue_.ensure([this](const Outcome& outcome) {
    if (!is_error(outcome.reason)) return bind_session_queue();
    // Without its queue, the client receives nothing, and would not try again by itself.
    if (outcome.is_retryable) context_.fail(outcome);
    end_filter(outcome);
  });
}

void Subscriber::bind_session_queue() {
  // The binding of a resumed session may lack the arguments, if it was imported from RabbitMQ.
  bind(session_binding(entry()), /*exists=*/bool(job_->on_reviewed), &Subscriber::add_subscription);
}

void Subscriber::add_subscription() {
  using enum Subscribe::RetainHandling;
  const Subscribe::Entry& wanted = entry();
  const bool is_new = table_.find(wanted.filter) == nullptr;
  sends_retained_ =
      !is_shared_filter(wanted.filter) &&
      (wanted.retain_handling == kAlways || (wanted.retain_handling == kIfNew && is_new));
  Subscription& subscription = table_.set(wanted.filter, wanted.options);
  subscription.is_suspended = false;
  if (job_->consumer != 0) subscription.consumer = std::exchange(job_->consumer, 0);
  if (job_->on_reviewed) return end_filter({});
  subscription.is_imported = false;
  if (const auto* binding =
          context_.services.catalog.state().find_binding(session_binding(entry()))) {
    std::erase(subscription.bindings, binding->number());
    subscription.bindings.push_back(binding->number());
  }
  remove_bindings();
}

void Subscriber::remove_bindings() {
  const bool subscribes = job_->type == Type::kSubscribe;
  Subscription& subscription = *table_.find(entry().filter);
  const CatalogState& catalog = context_.services.catalog.state();
  std::erase_if(subscription.bindings,
                [&](std::uint64_t number) { return catalog.find_binding(number) == nullptr; });
  if (subscription.bindings.size() > (subscribes ? 1 : 0)) {
    return request(unbind_request(*catalog.find_binding(subscription.bindings.front())),
                   &Subscriber::remove_bindings);
  }
  if (!subscribes) {
    cancel(subscription.consumer);
    table_.remove(entry().filter);
    return end_filter({});
  }
  const auto granted = [this] { end_filter({Reason{entry().options.qos}}); };
  if (sends_retained_) return retained_.start(entry().filter, backlog_.end(), granted);
  granted();
}

void Subscriber::end_filter(const Outcome& outcome) {
  cancel(std::exchange(job_->consumer, 0));
  if (std::exchange(job_->has_new_queue, false) && is_error(outcome.reason)) {
    // Another member may have joined meanwhile. If the request fails, the queue expires.
    v1::Request removal;
    removal.mutable_queue_delete()->set_name(shared_queue());
    removal.mutable_queue_delete()->set_if_unused(true);
    removal.mutable_queue_delete()->set_if_empty(true);
    context_.request(std::move(removal), [](const v1::Reply&, const SharedBytes&) {});
  }
  if (is_error(outcome.reason)) {
    job_->error = {outcome.reason,
                   fmt::format("filter {}: {}", in_quotes(entry().filter), outcome.text)};
    refusal_ =
        std::make_unique<std::pair<std::string, std::string>>(entry().filter, job_->error.text);
    // Few clients repeat a refused subscription, but nearly all subscribe again after a reconnect.
    if (outcome.reason == Reason::kServerUnavailable ||
        (job_->on_reviewed && is_temporary(outcome.reason))) {
      context_.fail(job_->error);
    } else if (job_->on_reviewed) {
      suspend(outcome);  // a stored subscription must not lock out the only client that can end it
    }
  } else if (refusal_ != nullptr && refusal_->first == entry().filter) {
    refusal_.reset();
  }
  job_->reasons.push_back(static_cast<char>(outcome.reason));
}

void Subscriber::answer() {
  const Unanswered packet = job_->packets.front();
  job_->packets.pop_front();
  const Outcome error = std::exchange(job_->error, {});
  const bool subscribes = job_->type == Type::kSubscribe;
  // Only MQTT 5 can report an error in an UNSUBACK, and MQTT 3.1 cannot in a SUBACK either.
  const Version version = context_.output.version();
  if (is_error(error.reason) && (subscribes ? version == Version::k31 : version != Version::k5))
    return context_.fail(error);
  context_.output.ack_filters(subscribes ? Type::kSubAck : Type::kUnsubAck, packet.packet_id,
                              job_->reasons.substr(packet.begin), error.text);
}

}  // namespace segue::router::mqtt
