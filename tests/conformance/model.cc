#include "tests/conformance/model.h"

#include <algorithm>

namespace segue::conformance {
namespace {

Outcome failed(std::set<ErrorCode> errors) {
  return {std::move(errors), {}, {}};
}

/// Returns the weakest durability among the named queues, which is the one a confirm reports.
std::string least_durability(const std::set<std::string>& names,
                             const std::map<std::string, ModelQueue>& queues) {
  bool interval = false;
  for (const std::string& name : names) {
    const ModelQueue& queue = queues.at(name);
    if (!queue.declared.durable) return "transient";
    interval = interval || queue.number("x-durability");
  }
  return interval ? "interval" : "sync";
}

/// Returns the arguments that an update cannot change.
Table immutable_arguments(const Table& arguments) {
  Table table;
  for (const auto& [name, value] : arguments) {
    if (!can_change(name)) table[name] = value;
  }
  return table;
}

}  // namespace

std::optional<Outcome> Model::apply(const Operation& operation) {
  events_.clear();
  delivered_.clear();
  ended_.clear();
  deleted_ = forwarded_ = lost_letters_ = nondeterministic_ = false;
  auto outcome = std::visit([this](const auto& op) { return perform(op); }, operation);
  if (!outcome) return std::nullopt;
  apply_policies();
  run_until_stable();
  if (nondeterministic_ || is_a_race()) return std::nullopt;
  return outcome;
}

bool Model::is_a_race() const {
  // Forwarding a dead letter races with queue deletion.
  if (deleted_ && forwarded_) return true;
  // Forwarding a dead letter also races with a policy change. The new policy may set a different
  // alternate exchange, or change the target queue's settings.
  if (alternates_changed_ && forwarded_) return true;
  for (const std::string& queue : changed_) {
    if (changed_.size() > 1 && events_.contains(queue) && events_.at(queue).arrived > 0)
      return true;
  }
  return std::any_of(events_.begin(), events_.end(), [](const auto& entry) {
    const Events& events = entry.second;
    const bool observable = events.delivered || events.died;
    return (events.arrived > 0 && events.sources.size() > 1) ||
           (events.requeued > 1 && observable) ||
           (events.requeued > 0 && events.arrived > 0 && observable);
  });
}

Model::Counters Model::counters(const ModelQueue& queue) const {
  Counters counters;
  counters.ready = queue.ready.size();
  counters.letters = queue.letter_count();
  counters.consumers = queue.consumers.size();
  counters.delayed = queue.delayed.size() + queue.backing_off.size();
  counters.ids = queue.window.size();
  for (const Handle& handle : handles_) {
    if (handle.queue_id == queue.id && handle.state == Handle::State::kOpen) ++counters.unacked;
  }
  return counters;
}

bool Model::has_dead_letter_exchanges() const {
  return std::any_of(queues_.begin(), queues_.end(), [](const auto& entry) {
    return entry.second.text("x-dead-letter-exchange").has_value();
  });
}

std::set<ErrorCode> Model::access_errors(const std::string& queue, int session) const {
  const auto found = queues_.find(queue);
  if (found == queues_.end()) return {ErrorCode::kNotFound};
  if (found->second.declared.exclusive && found->second.declared.session != session) {
    return {ErrorCode::kResourceLocked};
  }
  return {};
}

std::optional<Outcome> Model::perform(const DeclareExchange& op) {
  return failed(topology_.declare(op));
}

std::optional<Outcome> Model::perform(const DeleteExchange& op) {
  return failed(topology_.remove(op));
}

std::optional<Outcome> Model::perform(const Bind& op) {
  std::set<ErrorCode> queue_errors;
  if (is_queue_name(op.to)) queue_errors = access_errors(op.to, op.session);
  const bool locked = queue_errors.contains(ErrorCode::kResourceLocked);
  ModelTopology changed = topology_;
  std::set<ErrorCode> errors =
      op.unbind ? changed.unbind(op) : changed.bind(op, queues_.contains(op.to));
  if (locked) errors.insert(ErrorCode::kResourceLocked);
  if (errors.empty()) topology_ = changed;
  return failed(errors);
}

std::set<ErrorCode> Model::declare_errors(const DeclareQueue& wanted) const {
  std::set<ErrorCode> errors;
  if (wanted.name.starts_with("amq.")) errors.insert(ErrorCode::kAccessRefused);
  if (!valid_queue_arguments(wanted.arguments)) errors.insert(ErrorCode::kPreconditionFailed);
  const auto found = queues_.find(wanted.name);
  if (found == queues_.end()) {
    if (max_queues_ && queues_.size() >= *max_queues_) errors.insert(ErrorCode::kResourceError);
    return errors;
  }
  const DeclareQueue& current = found->second.declared;
  if (current.exclusive && current.session != wanted.session)
    errors.insert(ErrorCode::kResourceLocked);
  const bool equal_arguments = wanted.update ? immutable_arguments(current.arguments) ==
                                                   immutable_arguments(wanted.arguments)
                                             : current.arguments == wanted.arguments;
  const bool equal = current.durable == wanted.durable && current.exclusive == wanted.exclusive &&
                     current.auto_delete == wanted.auto_delete && equal_arguments;
  if (!equal) errors.insert(ErrorCode::kPreconditionFailed);
  return errors;
}

std::optional<Outcome> Model::perform(const DeclareQueue& op) {
  if (auto errors = declare_errors(op); !errors.empty()) return failed(std::move(errors));
  const auto [at, created] = queues_.try_emplace(op.name);
  ModelQueue& queue = at->second;
  Outcome outcome;
  outcome.facts["created"] = yes_or_no(created);
  const bool updated = !created && queue.declared.arguments != op.arguments;
  outcome.facts["updated"] = yes_or_no(updated);
  if (created) {
    queue.declared = op;
    queue.id = next_id_++;
  }
  queue.declared.arguments = op.arguments;
  if (!updated) {
    outcome.facts["ready"] = std::to_string(queue.ready.size());
    outcome.facts["consumers"] = std::to_string(queue.consumers.size());
  }
  return outcome;
}

std::optional<Outcome> Model::perform(const DeleteQueue& op) {
  Outcome outcome;
  outcome.facts["messages"] = "0";
  const auto found = queues_.find(op.name);
  if (found == queues_.end()) return outcome;
  std::set<ErrorCode> errors = access_errors(op.name, op.session);
  const Counters current = counters(found->second);
  const bool refused = (op.if_unused && current.consumers > 0) ||
                       (op.if_empty && current.ready + current.letters + current.delayed > 0);
  if (refused) errors.insert(ErrorCode::kPreconditionFailed);
  if (!errors.empty()) return failed(std::move(errors));
  outcome.facts["messages"] = std::to_string(current.ready);
  delete_queue(op.name);
  return outcome;
}

std::optional<Outcome> Model::perform(const Purge& op) {
  if (auto errors = access_errors(op.queue, op.session); !errors.empty()) {
    return failed(std::move(errors));
  }
  ModelQueue& queue = queues_.at(op.queue);
  const Counters current = counters(queue);
  Outcome outcome;
  outcome.facts["purged"] =
      std::to_string(current.ready + queue.backing_off.size() +
                     (bug_ == InjectedBug::kPurgeCountsUnacked ? current.unacked : 0));
  queue.ready.clear();
  queue.backing_off.clear();
  if (bug_ == InjectedBug::kDelayedCanBePurged) queue.delayed.clear();
  return outcome;
}

std::optional<Outcome> Model::perform(const Publish& op) {
  published_.clear();
  for (int i = 0; i < op.count; ++i) {
    std::string body = "m" + std::to_string(++publish_count_);
    body.resize(std::max(body.size(), static_cast<std::size_t>(op.bytes)), '.');
    published_.push_back(std::move(body));
  }
  std::set<ErrorCode> errors;
  if (!op.exchange.empty()) {
    const auto found = topology_.exchanges().find(op.exchange);
    if (found == topology_.exchanges().end()) {
      errors.insert(ErrorCode::kNotFound);
    } else if (found->second.internal) {
      errors.insert(ErrorCode::kAccessRefused);
    }
  }
  if (!errors.empty()) return failed(std::move(errors));
  ObservedMessage message;
  message.exchange = op.exchange;
  message.key = op.key;
  message.headers = op.headers;
  message.priority = op.priority;
  message.expiration = op.expiration;
  message.delay = op.delay;
  message.group = op.group;
  std::set<std::string> queue_names;
  for (const auto& [name, queue] : queues_) queue_names.insert(name);
  const auto targets = topology_.route(message, queue_names);
  if (!targets) return std::nullopt;
  Outcome outcome;
  for (const std::string& body : published_) {
    message.body = body;
    outcome.facts[body.substr(0, body.find('.'))] =
        publish_one(op, *targets, message, body == published_.front());
  }
  return outcome;
}

std::string Model::publish_one(const Publish& op, const std::set<std::string>& targets,
                               const ObservedMessage& message, bool first) {
  if (targets.empty()) return op.mandatory ? "unroutable, returned" : "unroutable";
  std::string refused;
  for (const std::string& name : targets) {
    ModelQueue& queue = queues_.at(name);
    if (queue.remembers(op.headers) && bug_ != InjectedBug::kDuplicatesAreAccepted) continue;
    if (op.delay > 0) {
      queue.remember(op.headers);
      queue.delayed.push_back(queue.arrived(message));
      queue.delayed.back().due = op.delay < kInfiniteDelayMs;
      continue;
    }
    if (queue.rejects() && !queue.has_room(message.body.size())) {
      refused += " " + name;
      // The real queue may have room, because earlier messages of this batch may already have been
      // consumed or have expired. The model cannot predict the outcome then.
      if (!first && (next_consumer(queue) != nullptr || op.expiration == 0 ||
                     queue.number("x-message-ttl") == 0)) {
        nondeterministic_ = true;
      }
      if (queue.dead_letters_overflow()) dead_letter(queue, queue.arrived(message), "maxlen");
      continue;
    }
    queue.remember(op.headers);
    queue.append(message);
    events_[name].sources.insert("publish");
    ++events_[name].arrived;
  }
  if (!refused.empty()) return "overflow of" + refused;
  return "confirmed, " + least_durability(targets, queues_);
}

std::optional<Outcome> Model::perform(const Get& op) {
  if (auto errors = access_errors(op.queue, op.session); !errors.empty()) {
    return failed(std::move(errors));
  }
  ModelQueue& queue = queues_.at(op.queue);
  const bool exclusive =
      std::any_of(queue.consumers.begin(), queue.consumers.end(),
                  [](const auto& entry) { return entry.second.declared.exclusive; });
  if (exclusive) return std::nullopt;
  queue.used = true;
  Outcome outcome;
  const auto next =
      std::find_if(queue.ready.begin(), queue.ready.end(), [&](const ModelMessage& message) {
        if (is_blocked(queue, message)) return false;
        const Handle* holder = holder_of(queue, message);
        return holder == nullptr || (!holder->consumer && holder->session == op.session);
      });
  outcome.facts["found"] = yes_or_no(next != queue.ready.end());
  if (next == queue.ready.end()) return outcome;
  ModelMessage message = *next;
  queue.ready.erase(next);
  outcome.messages.push_back(message.seen);
  if (!op.no_ack) {
    handle_ = handles_.size();
    hold(queue, std::move(message), op.session);
  }
  return outcome;
}

std::optional<Outcome> Model::perform(const Consume& op) {
  for (const auto& [name, queue] : queues_) {
    if (queue.consumers.contains(op.consumer)) return std::nullopt;
  }
  if (auto errors = access_errors(op.queue, op.session); !errors.empty()) {
    return failed(std::move(errors));
  }
  ModelQueue& queue = queues_.at(op.queue);
  const bool is_exclusive =
      std::any_of(queue.consumers.begin(), queue.consumers.end(),
                  [](const auto& entry) { return entry.second.declared.exclusive; });
  if (is_exclusive || (op.exclusive && !queue.consumers.empty())) {
    return failed({ErrorCode::kAccessRefused});
  }
  queue.used = true;
  queue.consumers[op.consumer] = ModelConsumer{op, 0, 1, next_id_++};
  return Outcome{};
}

std::optional<Outcome> Model::perform(const Cancel& op) {
  for (auto& [name, queue] : queues_) {
    if (queue.consumers.erase(op.consumer) == 0) continue;
    if (queue.declared.auto_delete && queue.consumers.empty()) delete_queue(std::string(name));
    return Outcome{};
  }
  return std::nullopt;
}

std::optional<Outcome> Model::perform(const Settle& op) {
  const auto wanted = op.again ? Handle::State::kSettled : Handle::State::kOpen;
  // Settling a delivery twice must fail. Only acks can test this, because only they get a reply.
  if (op.again && op.how != Settle::How::kAck) return std::nullopt;
  int before = 0;
  std::size_t at = handles_.size();
  while (at > 0 && (handles_[at - 1].state != wanted || before++ < op.newest)) --at;
  if (at == 0) return std::nullopt;
  handle_ = at - 1;
  if (op.again) return failed({ErrorCode::kPreconditionFailed});
  Handle& handle = handles_[handle_];
  handle.state = Handle::State::kSettled;
  if (ModelConsumer* consumer = consumer_of(handle)) --consumer->unsettled;
  if (op.how == Settle::How::kReject) dead_letter(*queue_of(handle), handle.message, "rejected");
  if (op.how == Settle::How::kRequeue) requeue(handle, true, op.delay);
  if (op.how == Settle::How::kRelease) requeue(handle, false);
  return Outcome{};
}

std::optional<Outcome> Model::perform(const Browse& op) {
  if (auto errors = access_errors(op.queue, op.session); !errors.empty()) {
    return failed(std::move(errors));
  }
  ModelQueue all = queues_.at(op.queue);
  if (op.delayed) {
    Outcome outcome;
    for (const ModelMessage& message : all.delayed) outcome.messages.push_back(message.seen);
    return outcome;
  }
  for (const Handle& handle : handles_) {
    if (handle.queue_id == all.id && handle.state == Handle::State::kOpen) all.put(handle.message);
  }
  for (const ModelMessage& message : all.backing_off) all.put(message);
  Outcome outcome;
  for (const ModelMessage& message : all.ready) {
    // Browsing hides an expired message, even if it is still unacked.
    if (!ModelQueue::expires_at_once(message)) outcome.messages.push_back(message.seen);
  }
  return outcome;
}

std::optional<Outcome> Model::perform(const CancelDelayed& op) {
  if (auto errors = access_errors(op.queue, op.session); !errors.empty()) {
    return failed(std::move(errors));
  }
  std::vector<ModelMessage>& delayed = queues_.at(op.queue).delayed;
  if (static_cast<std::size_t>(op.newest) >= delayed.size()) return std::nullopt;
  cancelled_ = delayed.size() - 1 - static_cast<std::size_t>(op.newest);
  delayed.erase(delayed.begin() + static_cast<std::ptrdiff_t>(cancelled_));
  Outcome outcome;
  outcome.facts["cancelled"] = "1";
  return outcome;
}

std::optional<Outcome> Model::perform(const Reopen& op) {
  end_session(op.session);
  return Outcome{};
}

std::optional<Outcome> Model::perform(const Restart& op) {
  for (const auto& [name, queue] : queues_) {
    // Skip the restart if an auto-delete queue has consumers. After a restart, such a queue waits a
    // while for them to reconnect, and the model does not track time.
    if (queue.declared.auto_delete && !queue.consumers.empty()) return std::nullopt;
    if (!op.nodes) continue;
    for (const auto& [lane, letters] : queue.letters) {
      // Skip the restart if only some target queues have accepted a dead letter. Whether a
      // transient target would receive it again is unpredictable.
      for (const ModelDeadLetter& letter : letters) {
        if (!letter.at.empty()) return std::nullopt;
      }
    }
  }
  if (op.nodes) crash_nodes();
  for (const int session : {0, 1}) end_session(session);
  return Outcome{};
}

}  // namespace segue::conformance
