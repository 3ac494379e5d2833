#include "router/protocols/mqtt/subscriber.h"

#include <fmt/core.h>

#include <algorithm>

#include "common/names/mqtt_names.h"
#include "common/rules/catalog_checks.h"
#include "common/rules/queue_arguments.h"
#include "router/catalog/access.h"
#include "router/protocols/mqtt/topics.h"

namespace segue::router::mqtt {

namespace {

// Limits the subscriptions whose retained messages wait for a client that does not read them.
constexpr std::size_t kMaxRetainedScans = 10'000;
// The work of a filter that needs no request. See WireContext::spend().
constexpr std::size_t kFilterWork = 500;

template <typename Request>
void copy_binding(const v1::BindingDefinition& binding, Request& request) {
  request.set_exchange(binding.exchange());
  request.set_queue(binding.queue());
  request.set_routing_key(binding.routing_key());
  *request.mutable_arguments() = binding.arguments();
}

}  // namespace

void Subscriber::start(Type type, Subscribe packet) {
  job_ = std::make_unique<Job>(Job{type, std::move(packet)});
  for (Subscribe::Entry& wanted : job_->packet.entries) {
    // A QoS 2 exchange could not move to another member of the group.
    if (is_shared(wanted.filter))
      wanted.options.qos = std::min<std::uint8_t>(wanted.options.qos, 1);
    job_->bytes += sizeof wanted + wanted.filter.size();
  }
}

void Subscriber::resume(std::function<void()> done) {
  if (!queue_.is_resumed()) return done();
  loaded_through_ = 0;
  load_bindings();
  job_ = std::make_unique<Job>(Job{Type::kSubscribe, {}, std::move(done)});
  job_->is_prepared = true;
  for (const auto& [filter, subscription] : table_.all())
    job_->packet.entries.push_back({filter, subscription.options});
}

void Subscriber::load_bindings() {
  const CatalogState& catalog = context_.services.catalog.state();
  const std::uint64_t known_through = *loaded_through_;
  for (const std::uint64_t number : catalog.bindings_to(context_.client.vhost, queue_.name())) {
    const v1::BindingDefinition& binding = *catalog.find_binding(number);
    if (number <= known_through || binding.exchange() != context_.services.config.mqtt.exchange)
      continue;
    // An earlier connection may have read retained messages until this one began.
    table_.restore(binding, /*read_at=*/context_.client.fence->epoch());
    loaded_through_ = std::max(*loaded_through_, number);
  }
}

void Subscriber::prepare() {
  job_->is_prepared = true;
  if (loaded_through_) load_bindings();  // an earlier connection may have added some meanwhile
  loaded_through_.reset();
  for (const Subscribe::Entry& wanted : job_->packet.entries) table_.adopt(wanted.filter);
  if (job_->type == Type::kSubscribe && queue_.id() != 0 && retained_.has_store())
    backlog_.measure([] {});
}

void Subscriber::advance() {
  // Earlier publishes come first, so that a subscription finds their retained messages.
  while (!idle() && context_.pending_requests == 0 && context_.batches.empty() &&
         !context_.failure && !context_.must_yield()) {
    context_.spend(kFilterWork);
    if (!job_->is_prepared) {
      if (queue_.await_earlier_changes() == Step::kRetryLater) return;
      prepare();
    } else if (job_->reasons.size() == job_->packet.entries.size()) {
      finish();
    } else if (job_->type == Type::kSubscribe) {
      subscribe();
    } else if (table_.find(entry().filter) == nullptr) {
      end_filter({Reason::kNoSubscriptionExisted});
    } else {
      remove_bindings();
    }
  }
}

// ---- requests

std::string Subscriber::shared_queue() const {
  return std::string(kMqttSharePrefix) + entry().filter.substr(kSharePrefix.size());
}

void Subscriber::request(v1::Request message, Action next) {
  context_.request(std::move(message), [this, next](const v1::Reply& reply, const SharedBytes&) {
    if (reply.has_error()) return end_filter(outcome_of(reply.error()));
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

v1::BindingDefinition Subscriber::session_binding() const {
  const std::string& filter = entry().filter;
  v1::BindingDefinition binding = binding_of(
      queue_.name(), is_shared(filter) ? kMqttMembershipKey : routing_key_of_topic(filter));
  *binding.mutable_arguments() = binding_arguments(filter, entry().options);
  return binding;
}

void Subscriber::bind(const v1::BindingDefinition& binding, bool exists, Action next) {
  v1::Request message;
  copy_binding(binding, *message.mutable_bind());
  const CatalogState& catalog = context_.services.catalog.state();
  const Session* const session = context_.link.session();
  // Without the permission, send the request anyway, so that its refusal is audited.
  if (session != nullptr && (exists || catalog.find_binding(binding) != nullptr) &&
      check_request(catalog, session->principal(), binding.vhost(), message)) {
    return (this->*next)();
  }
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
  const bool shared = is_shared(filter);
  if (filter.size() > kMaxTopicBytes || (shared && shared_queue().size() > kMaxNameBytes)) {
    return end_filter(
        {Reason::kInvalidFilter, "a filter may have 255 bytes, and a shared one 251 bytes"});
  }
  if (!table_.has_room(filter) || retained_.scans().size() >= kMaxRetainedScans) {
    return end_filter({Reason::kQuotaExceeded,
                       "a session may have 10,000 subscriptions, of which 1,000 may be shared or "
                       "have wildcards"});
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
  const std::string filter(without_group(entry().filter));
  v1::BindingDefinition binding = binding_of(shared_queue(), routing_key_of_topic(filter));
  (*binding.mutable_arguments())[kMqttFilterArgument].set_string_value(filter);
  bind(binding, /*exists=*/false, &Subscriber::consume_shared_queue);
}

void Subscriber::consume_shared_queue() {
  const Subscription* const current = table_.find(entry().filter);
  if (current != nullptr && current->consumer != 0) return open_session_queue();
  v1::Request message;
  v1::Consume& consume = *message.mutable_consume();
  consume.set_queue(shared_queue());
  // Messages that wait for this client could have gone to another member.
  consume.set_prefetch_count(std::min<std::uint32_t>(context_.client.receive_maximum,
                                                     context_.services.config.mqtt.prefetch));
  request(std::move(message), &Subscriber::open_session_queue);
}

void Subscriber::open_session_queue() {
  // Only a kept session needs to remember its shared subscriptions.
  if (is_shared(entry().filter) && !queue_.is_durable()) return add_subscription();
  queue_.ensure([this](const Outcome& outcome) {
    if (is_error(outcome.reason)) return end_filter(outcome);
    bind_session_queue();
  });
}

void Subscriber::bind_session_queue() {
  // The binding of a resumed session may lack the arguments, if it was imported from RabbitMQ.
  bind(session_binding(), /*exists=*/bool(job_->on_resumed), &Subscriber::add_subscription);
}

void Subscriber::add_subscription() {
  using enum Subscribe::RetainHandling;
  const Subscribe::Entry& wanted = entry();
  const bool is_new = table_.find(wanted.filter) == nullptr;
  sends_retained_ = !is_shared(wanted.filter) && (wanted.retain_handling == kAlways ||
                                                  (wanted.retain_handling == kIfNew && is_new));
  Subscription& subscription = table_.set(wanted.filter, wanted.options);
  if (job_->consumer != 0) subscription.consumer = std::exchange(job_->consumer, 0);
  if (job_->on_resumed) return end_filter({});
  subscription.is_imported = false;
  if (const auto* binding = context_.services.catalog.state().find_binding(session_binding())) {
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
    v1::Request message;
    copy_binding(*catalog.find_binding(subscription.bindings.front()), *message.mutable_unbind());
    return request(std::move(message), &Subscriber::remove_bindings);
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
  if (is_error(outcome.reason)) {
    job_->error = {outcome.reason,
                   fmt::format("filter {}: {}", in_quotes(entry().filter), outcome.text)};
    if (job_->on_resumed) context_.fail(job_->error);
  }
  job_->reasons.push_back(static_cast<char>(outcome.reason));
  if (outcome.reason == Reason::kServerUnavailable)
    job_->reasons.resize(job_->packet.entries.size(), static_cast<char>(outcome.reason));
}

void Subscriber::finish() {
  const std::unique_ptr<Job> job = std::move(job_);
  if (job->on_resumed) return job->on_resumed();
  const bool subscribes = job->type == Type::kSubscribe;
  // The UNSUBACK of MQTT 3.1.1 cannot report an error.
  const bool is_unreported =
      is_error(job->error.reason) && !subscribes && context_.output.version() != Version::k5;
  if (!is_unreported) {
    context_.output.ack_filters(subscribes ? Type::kSubAck : Type::kUnsubAck, job->packet.packet_id,
                                std::move(job->reasons), job->error.text);
  }
  // Few clients repeat a failed subscription, but nearly all subscribe again after a reconnect.
  if (is_unreported || job->error.reason == Reason::kServerUnavailable) context_.fail(job->error);
}

}  // namespace segue::router::mqtt
