// Executes program operations through the client library.

#include <future>
#include <utility>
#include <vector>

#include "tests/conformance/driver.h"
#include "tests/fakes/admin_requests.h"

namespace segue::conformance {
namespace {

constexpr std::chrono::milliseconds kLong{30'000};

template <typename R>
Outcome failure(const R& result) {
  return {{result.error().code}, {}, {}};
}

template <typename R>
Outcome success_of(const R& result) {
  return result ? Outcome{} : failure(result);
}

std::string name_of(client::Durability durability) {
  switch (durability) {
    case client::Durability::kSync:
      return "sync";
    case client::Durability::kInterval:
      return "interval";
    case client::Durability::kTransient:
      return "transient";
    case client::Durability::kUnknown:
      break;
  }
  return "unknown";
}

}  // namespace

Outcome Driver::perform(const DeclareExchange& op) {
  declared_.insert(op.name);
  client::ExchangeOptions options;
  options.type = op.type;
  options.durable = op.durable;
  options.auto_delete = op.auto_delete;
  options.internal = op.internal;
  options.arguments = names_.qualify(op.arguments);
  return success_of(admin(op.session).declare_exchange(names_.qualify(op.name), options));
}

Outcome Driver::perform(const DeleteExchange& op) {
  return success_of(admin(op.session).delete_exchange(names_.qualify(op.name), op.if_unused));
}

Outcome Driver::perform(const DeclareQueue& op) {
  declared_.insert(op.name);
  client::QueueOptions options;
  options.durable = op.durable;
  options.exclusive = op.exclusive;
  options.auto_delete = op.auto_delete;
  options.update = op.update;
  options.arguments = names_.qualify(op.arguments);
  const auto declared = admin(op.session).declare_queue(names_.qualify(op.name), options);
  if (!declared) return failure(declared);
  Outcome outcome;
  outcome.facts["created"] = yes_or_no(declared->created);
  outcome.facts["updated"] = yes_or_no(declared->updated);
  if (!declared->updated) {
    outcome.facts["ready"] = std::to_string(declared->ready);
    outcome.facts["consumers"] = std::to_string(declared->consumers);
  }
  return outcome;
}

Outcome Driver::perform(const DeleteQueue& op) {
  const auto deleted =
      admin(op.session).delete_queue(names_.qualify(op.name), {op.if_unused, op.if_empty});
  if (!deleted) return failure(deleted);
  return {{}, {{"messages", deleted->has_value() ? std::to_string(**deleted) : "unknown"}}, {}};
}

Outcome Driver::perform(const Purge& op) {
  const auto purged = admin(op.session).purge_queue(names_.qualify(op.queue));
  if (!purged) return failure(purged);
  return {{}, {{"purged", std::to_string(*purged)}}, {}};
}

Outcome Driver::perform(const Bind& op) {
  client::Binding binding;
  binding.exchange = names_.qualify(op.exchange);
  (is_queue_name(op.to) ? binding.queue : binding.to_exchange) = names_.qualify(op.to);
  binding.routing_key = names_.qualify(op.key);
  binding.arguments = op.arguments;
  return success_of(op.unbind ? admin(op.session).unbind(binding)
                              : admin(op.session).bind(binding));
}

Outcome Driver::perform(const Publish& op) {
  client::Publisher& publisher = connection(op.session).publisher();
  PublishRecorder& recorder = *sessions_.at(static_cast<std::size_t>(op.session)).recorder;
  const std::uint64_t first = publisher.next_seq();
  std::vector<std::future<client::Result<client::Confirmation>>> results;
  const auto bodies = model_.published();
  for (const std::string& body : bodies) {
    auto message =
        client::Message::to_exchange(names_.qualify(op.exchange), names_.qualify(op.key), body);
    message.header.mandatory = op.mandatory;
    message.header.may_be_unroutable = true;
    message.header.properties.headers = op.headers;
    message.header.properties.priority = static_cast<std::uint32_t>(op.priority);
    message.header.properties.delay = std::chrono::milliseconds(op.delay);
    message.header.properties.group_id = op.group;
    if (op.expiration) {
      message.header.properties.expiration = std::chrono::milliseconds(*op.expiration);
    }
    results.push_back(publisher.publish_confirmed(std::move(message)));
  }
  Outcome outcome;
  for (std::size_t i = 0; i < results.size(); ++i) {
    const auto result = results[i].get();
    const std::uint64_t seq = first + i;
    std::string& text = outcome.facts[bodies[i].substr(0, bodies[i].find('.'))];
    if (!result && result.error().code != ErrorCode::kQueueFull) return failure(result);
    if (!result) {
      text = recorder.wait_for(seq, kLong) ? "overflow of" : "no rejection event for";
      for (const std::string& queue : recorder.refusing(seq)) text += " " + names_.unqualify(queue);
    } else if (result->unroutable) {
      text = recorder.is_returned(seq) ? "unroutable, returned" : "unroutable";
    } else {
      text = "confirmed, " + name_of(result->durability);
    }
  }
  return outcome;
}

Outcome Driver::perform(const Get& op) {
  const auto got = connection(op.session).get(names_.qualify(op.queue), op.no_ack);
  if (!got) return failure(got);
  Outcome outcome;
  outcome.facts["found"] = yes_or_no(got->has_value());
  if (!*got) return outcome;
  outcome.messages.push_back(names_.seen(**got));
  if (!op.no_ack) got_ = **got;
  return outcome;
}

Outcome Driver::perform(const Consume& op) {
  client::ConsumerOptions options;
  options.prefetch = static_cast<std::uint32_t>(op.prefetch);
  options.no_ack = op.no_ack;
  options.exclusive = op.exclusive;
  options.priority = op.priority;
  auto consumer = connection(op.session).subscribe(names_.qualify(op.queue), options);
  if (!consumer) return failure(consumer);
  consumers_.insert_or_assign(op.consumer, *std::move(consumer));
  session_of_[op.consumer] = op.session;
  return {};
}

Outcome Driver::perform(const Cancel& op) {
  consumers_.at(op.consumer).close();
  consumers_.erase(op.consumer);
  return {};
}

Outcome Driver::perform(const Settle& op) {
  const std::optional<client::Delivery>& delivery = deliveries_.at(model_.handle());
  if (!delivery) return {{ErrorCode::kInternalError}, {}, {}};
  switch (op.how) {
    case Settle::How::kAck:
      return success_of(delivery->ack_confirmed().get());
    case Settle::How::kReject:
      delivery->reject();
      break;
    case Settle::How::kRequeue:
      delivery->requeue(std::chrono::milliseconds(op.delay));
      break;
    case Settle::How::kRelease:
      delivery->release();
      break;
  }
  return {};
}

Outcome Driver::perform(const Browse& op) {
  // A dropped message leaves the counters at once, but is listed until its removal has committed.
  if (const auto synced = shared_cluster_.sync_logs(); !synced) return failure(synced);
  Outcome outcome;
  client::Admin::BrowsePage page;
  do {
    auto next = op.delayed
                    ? admin(op.session).browse_delayed(names_.qualify(op.queue), page.through)
                    : admin(op.session).browse(names_.qualify(op.queue), page.through);
    if (!next) return failure(next);
    page = *std::move(next);
    for (const client::Message& message : page.messages) {
      outcome.messages.push_back(names_.seen(message.header, message.body));
    }
  } while (page.more);
  return outcome;
}

Outcome Driver::perform(const CancelDelayed& op) {
  const std::string queue = names_.qualify(op.queue);
  std::uint64_t position = 0;
  client::Admin::BrowsePage page;
  for (std::size_t i = model_.cancelled(); position == 0; i -= page.messages.size()) {
    auto next = admin(op.session).browse_delayed(queue, page.through);
    if (!next) return failure(next);
    page = *std::move(next);
    if (i < page.positions.size()) {
      position = page.positions[i];
    } else if (!page.more) {
      return {{}, {{"cancelled", "not found"}}, {}};
    }
  }
  const auto cancelled = admin(op.session).cancel_delayed(queue, {{position, position}});
  if (!cancelled) return failure(cancelled);
  return {{}, {{"cancelled", std::to_string(*cancelled)}}, {}};
}

Outcome Driver::perform(const SetPolicy& op) {
  policies_.insert(op.name);
  return success_of(set_policy(admin(op.session), names_.prefix() + op.name,
                               names_.qualify_pattern(op.pattern), names_.qualify(op.definition),
                               op.priority, op.apply_to, op.inherit));
}

Outcome Driver::perform(const DeletePolicy& op) {
  return success_of(delete_object(admin(op.session), "policy", names_.prefix() + op.name));
}

Outcome Driver::perform(const Reopen& op) {
  close(op.session);
  open(op.session);
  return {};
}

Outcome Driver::perform(const Restart& op) {
  TestCluster& cluster = shared_cluster_.cluster();
  std::vector<std::string> ids = cluster.router_ids();
  if (op.nodes) {
    ids = cluster.node_ids();
    if (const auto synced = shared_cluster_.sync_logs(); !synced) return failure(synced);
  }
  for (const std::string& id : ids) cluster.kill(id);
  for (const int session : {0, 1}) close(session);
  for (const std::string& id : ids) cluster.launch(id);
  if (!cluster.wait_ready()) return {{ErrorCode::kShardUnavailable}, {}, {}};
  for (const int session : {0, 1}) open(session);
  return {};
}

}  // namespace segue::conformance
