// Message flow in the model: delivery, requeueing, expiry, length limits and dead-lettering.

#include <algorithm>

#include "tests/conformance/model.h"

namespace segue::conformance {

void Model::run_until_stable() {
  for (bool changed = true; changed && !nondeterministic_;) {
    changed = false;
    for (auto& [name, queue] : queues_) {
      changed = enqueue_due(queue) || changed;
      changed = dispatch(queue) || changed;
      changed = expire(queue) || changed;
      changed = enforce_max_length(queue) || changed;
      changed = end_backoffs(queue) || changed;
    }
    for (auto& [name, queue] : queues_) changed = forward(queue) || changed;
  }
}

// Replaces a single active consumer that is cancelled and has no unsettled deliveries with the
// oldest consumer of the highest priority (semantics rule 19).
void Model::choose_active(ModelQueue& queue) const {
  const bool unsettled = std::ranges::any_of(handles_, [&](const Handle& handle) {
    return handle.queue_id == queue.id && handle.state == Handle::State::kOpen && handle.consumer &&
           handle.consumer == queue.active;
  });
  if (unsettled) return;
  const auto rank = [](const ModelConsumer& one) {
    return std::pair(-one.declared.priority, one.number);
  };
  const ModelConsumer* best = nullptr;
  for (const auto& [slot, consumer] : queue.consumers) {
    if (consumer.number == queue.active) return;
    if (best == nullptr || rank(consumer) < rank(*best)) best = &consumer;
  }
  queue.active = best == nullptr ? std::nullopt : std::optional(best->number);
}

// Returns the highest-priority consumer that may take a delivery, or null (semantics rules 18, 19).
ModelConsumer* Model::next_consumer(ModelQueue& queue) {
  std::vector<ModelConsumer*> all;
  for (auto& [slot, consumer] : queue.consumers) all.push_back(&consumer);
  std::sort(all.begin(), all.end(),
            [](const auto* one, const auto* other) { return one->number < other->number; });
  if (queue.single_active()) {
    std::erase_if(all, [&](const auto* consumer) { return consumer->number != queue.active; });
  }
  std::erase_if(all, [](const auto* consumer) { return !consumer->has_credit(); });
  if (all.empty()) return nullptr;
  const auto higher = [](const auto* one, const auto* other) {
    return one->declared.priority > other->declared.priority;
  };
  std::stable_sort(all.begin(), all.end(), higher);
  // The order among consumers of equal priority is unspecified.
  if (all.size() > 1 && !higher(all[0], all[1]) && !queue.ready.empty()) nondeterministic_ = true;
  return all[0];
}

// Finds an unsettled delivery that ties the message's group to one consumer (semantics rule 24).
const Model::Handle* Model::holder_of(const ModelQueue& queue, const ModelMessage& message) const {
  if (!queue.has_groups() || message.seen.group.empty()) return nullptr;
  if (bug_ == InjectedBug::kGroupsAreForgotten) return nullptr;
  for (const Handle& handle : handles_) {
    if (handle.queue_id == queue.id && handle.state == Handle::State::kOpen &&
        handle.message.seen.group == message.seen.group) {
      return &handle;
    }
  }
  return nullptr;
}

// Returns true if a backoff or strict order keeps the message's group waiting (semantics rule 24).
bool Model::is_blocked(const ModelQueue& queue, const ModelMessage& message) const {
  if (!queue.has_groups() || message.seen.group.empty()) return false;
  const bool is_strict = queue.declared.arguments.contains("x-retry-delay");
  return (is_strict && holder_of(queue, message) != nullptr) ||
         std::ranges::any_of(queue.backing_off, [&](const ModelMessage& other) {
           return other.seen.group == message.seen.group;
         });
}

ModelConsumer* Model::consumer_for(ModelQueue& queue, const ModelMessage& message) {
  if (is_blocked(queue, message)) return nullptr;
  const Handle* holder = holder_of(queue, message);
  if (holder == nullptr) return next_consumer(queue);
  ModelConsumer* consumer = consumer_of(*holder);
  if (consumer == nullptr || !consumer->has_credit()) return nullptr;
  if (queue.single_active() && consumer->number != queue.active) return nullptr;
  return consumer;
}

bool Model::dispatch(ModelQueue& queue) {
  if (queue.single_active()) choose_active(queue);
  bool any = false;
  for (std::size_t at = 0; at < queue.ready.size();) {
    ModelConsumer* consumer = consumer_for(queue, queue.ready[at]);
    if (nondeterministic_) break;
    if (consumer == nullptr) {
      if (!queue.has_groups()) break;
      ++at;  // this message's group must wait, but later messages may be deliverable
      continue;
    }
    // A requeued message with a TTL of 0 may be redelivered or may expire first.
    const ModelMessage& next = queue.ready[at];
    if (ModelQueue::expires_at_once(next) && next.seen.redelivered != Flag::kNo)
      nondeterministic_ = true;
    deliver(queue, at, *consumer);
    any = true;
  }
  return any;
}

// Enqueues delayed messages that are due, while the queue has room (semantics rule 31).
bool Model::enqueue_due(ModelQueue& queue) {
  bool any = false;
  for (std::size_t at = 0; at < queue.delayed.size();) {
    ModelMessage& message = queue.delayed[at];
    if (!message.due) {
      ++at;
      continue;
    }
    events_[queue.declared.name].sources.insert("delays");
    if (queue.rejects() && !queue.has_room(message.seen.body.size())) break;
    queue.append(std::move(message));
    queue.delayed.erase(queue.delayed.begin() + static_cast<std::ptrdiff_t>(at));
    ++events_[queue.declared.name].arrived;
    any = true;
  }
  return any;
}

// Makes requeued messages ready once their retry backoff has elapsed (semantics rule 31).
bool Model::end_backoffs(ModelQueue& queue) {
  std::vector<ModelMessage> elapsed;
  std::erase_if(queue.backing_off, [&](const ModelMessage& message) {
    if (message.due) elapsed.push_back(message);
    return message.due;
  });
  if (elapsed.empty()) return false;
  // The end of a backoff races with other deliveries and with the length limit.
  const bool limited = queue.number("x-max-length") || queue.number("x-max-length-bytes");
  if (events_[queue.declared.name].delivered || (elapsed.size() > 1 && limited))
    nondeterministic_ = true;
  for (ModelMessage& message : elapsed) queue.put(std::move(message));
  return true;
}

void Model::deliver(ModelQueue& queue, std::size_t at, ModelConsumer& consumer) {
  ModelMessage message = queue.ready[at];
  queue.ready.erase(queue.ready.begin() + static_cast<std::ptrdiff_t>(at));
  events_[queue.declared.name].delivered = true;
  Delivered delivery;
  delivery.consumer = consumer.declared.consumer;
  delivery.seen = message.seen;
  delivery.seen.tag = consumer.next_tag++;
  if (!consumer.declared.no_ack) {
    ++consumer.unsettled;
    Handle& handle = hold(queue, std::move(message), consumer.declared.session);
    handle.consumer = consumer.number;
    delivery.handle = handles_.size() - 1;
  }
  delivered_.push_back(std::move(delivery));
}

Model::Handle& Model::hold(ModelQueue& queue, ModelMessage message, int session) {
  Handle handle;
  handle.session = session;
  handle.queue = queue.declared.name;
  handle.queue_id = queue.id;
  handle.message = std::move(message);
  handles_.push_back(std::move(handle));
  return handles_.back();
}

ModelQueue* Model::queue_of(const Handle& handle) {
  // The queue still exists, because deleting a queue invalidates all its deliveries.
  return &queues_.at(handle.queue);
}

ModelConsumer* Model::consumer_of(const Handle& handle) {
  if (!handle.consumer) return nullptr;
  for (auto& [slot, consumer] : queue_of(handle)->consumers) {
    if (consumer.number == *handle.consumer) return &consumer;
  }
  return nullptr;
}

// Returns a delivery to its queue, applying the delivery limit and the retry backoff (semantics
// rules 20, 27 and 31). If `counts` is false, the delivery count stays unchanged.
// `held_at_close` is the number of deliveries of a consumer's session that has ended, or else 0.
void Model::requeue(Handle& handle, bool counts, int delay, std::ptrdiff_t held_at_close) {
  ModelQueue& queue = *queue_of(handle);
  ModelMessage message = handle.message;
  message.seen.redelivered = Flag::kYes;
  if (counts) message.seen.delivery_count = *message.seen.delivery_count + 1;
  ++events_[queue.declared.name].requeued;
  const auto limit = queue.number("x-delivery-limit");
  const std::uint32_t attempts = *message.seen.delivery_count - message.shared_crashes;
  const std::uint32_t judged = held_at_close > 0 ? *message.seen.delivery_count : attempts;
  if (counts && held_at_close > 1) ++message.shared_crashes;
  if (counts && limit && judged > *limit) {
    // The node may spare a message that was not alone, and requeue it after a scattered delay.
    if (held_at_close > 1 && *limit > 0) nondeterministic_ = true;
    return dead_letter(queue, std::move(message), "delivery_limit");
  }
  if (bug_ == InjectedBug::kRequeuedGoLast) message.position = queue.next_position++;
  const bool backs_off = counts && bug_ != InjectedBug::kRetriesSkipBackoff;
  const std::int64_t backoff_ms = delay > 0 ? delay : queue.back_off(attempts);
  if (!backs_off || backoff_ms == 0) return queue.put(std::move(message));
  message.due = backoff_ms < kInfiniteDelayMs;
  queue.backing_off.push_back(std::move(message));
}

// Queues the message for the dead-letter exchange, or drops it if none is set (semantics rule 28).
void Model::dead_letter(ModelQueue& queue, ModelMessage message, const char* reason) {
  if (!queue.text("x-dead-letter-exchange")) return;
  events_[queue.declared.name].died = true;
  const int lane = message.lane;
  queue.letters[lane].push_back({std::move(message), reason});
}

// Dead-letters the messages whose TTL is 0 (semantics rule 25). Returns true if any expired.
bool Model::expire(ModelQueue& queue) {
  const std::size_t from_backoff =
      std::erase_if(queue.backing_off, [&](const ModelMessage& message) {
        if (message.due || !ModelQueue::expires_at_once(message)) return false;
        dead_letter(queue, message, "expired");
        return true;
      });
  std::vector<ModelMessage> expired;
  std::erase_if(queue.ready, [&](const ModelMessage& message) {
    if (!ModelQueue::expires_at_once(message)) return false;
    expired.push_back(message);
    return true;
  });
  if (expired.empty()) return from_backoff > 0;
  ModelQueue before = queue;
  for (const ModelMessage& message : expired) before.put(message);
  // Expiry races with the length limit, so the dropped message and the reason are unspecified.
  if (!queue.rejects() && before.is_over_limit()) nondeterministic_ = true;
  for (ModelMessage& message : expired) dead_letter(queue, std::move(message), "expired");
  return true;
}

// Drops messages until a drop-head queue is within its length limits (semantics rule 26).
bool Model::enforce_max_length(ModelQueue& queue) {
  if (queue.rejects() || !queue.is_over_limit()) return false;
  while (queue.is_over_limit()) {
    auto victim = queue.ready.begin();
    if (bug_ == InjectedBug::kNewestAreDropped) victim = std::prev(queue.ready.end());
    ModelMessage message = *victim;
    queue.ready.erase(victim);
    dead_letter(queue, std::move(message), "maxlen");
  }
  return true;
}

bool Model::forward(ModelQueue& source) {
  bool any = false;
  for (auto& [lane, letters] : source.letters) {
    if (!source.text("x-dead-letter-exchange")) letters.clear();
    std::set<std::uint64_t> full;
    for (std::size_t at = 0; at < letters.size() && !nondeterministic_;) {
      const std::size_t copies = letters[at].at.size();
      const bool finished = forward_letter(source, lane, letters[at], full);
      any = any || finished || letters[at].at.size() > copies;
      if (finished) letters.erase(letters.begin() + static_cast<std::ptrdiff_t>(at));
      if (!finished) ++at;
    }
  }
  return any;
}

bool Model::forward_letter(const ModelQueue& source, int lane, ModelDeadLetter& letter,
                           std::set<std::uint64_t>& full) {
  std::set<std::uint64_t> died_in = letter.message.died_in;
  died_in.insert(source.id);
  if (letter.reason == "rejected") died_in.clear();
  const ObservedMessage seen = as_dead_letter(letter, source);
  forwarded_ = true;
  std::set<std::string> queue_names;
  for (const auto& [name, queue] : queues_) queue_names.insert(name);
  const auto targets = topology_.route(seen, queue_names);
  if (!targets) nondeterministic_ = true;
  if (nondeterministic_) return false;
  if (targets->empty()) lost_letters_ = true;
  bool waits = false;
  for (const std::string& name : *targets) {
    ModelQueue& target = queues_.at(name);
    if (died_in.contains(target.id) || letter.at.contains(target.id)) continue;
    events_[name].sources.insert("letters of " + source.declared.name + " " + std::to_string(lane));
    if (full.contains(target.id) || (target.rejects() && !target.has_room(seen.body.size()))) {
      full.insert(target.id);
      waits = true;
      continue;
    }
    ModelMessage copy = target.arrived(seen);
    copy.died_in = died_in;
    target.append(std::move(copy));
    letter.at.insert(target.id);
    ++events_[name].arrived;
  }
  return !waits;
}

// Deletes the queue with its bindings and cancels its consumers (semantics rules 12, 14 and 22).
void Model::delete_queue(const std::string& name) {
  const ModelQueue& queue = queues_.at(name);
  // A message that was just dead-lettered may or may not be forwarded before the deletion.
  if (events_[name].died) nondeterministic_ = true;
  for (const auto& [slot, consumer] : queue.consumers) ended_.insert(slot);
  for (Handle& handle : handles_) {
    if (handle.queue_id == queue.id) handle.state = Handle::State::kVoid;
  }
  topology_.forget_queue(name);
  queues_.erase(name);
  deleted_ = true;
}

void Model::end_session(int session) {
  std::set<std::string> gone;
  for (auto& [name, queue] : queues_) {
    const std::size_t ended = std::erase_if(queue.consumers, [&](const auto& entry) {
      return entry.second.declared.session == session;
    });
    const bool unused = queue.declared.auto_delete && ended > 0 && queue.consumers.empty();
    if (unused || (queue.declared.exclusive && queue.declared.session == session))
      gone.insert(name);
  }
  // An orderly close counts only for gets, and for each consumer's oldest delivery (rule 20).
  std::set<std::uint64_t> counted;
  const auto held = std::ranges::count_if(handles_, [&](const Handle& handle) {
    return handle.session == session && handle.state == Handle::State::kOpen;
  });
  for (Handle& handle : handles_) {
    if (handle.session != session || handle.state == Handle::State::kVoid) continue;
    if (handle.state == Handle::State::kOpen) {
      const bool counts = !handle.consumer || counted.insert(*handle.consumer).second;
      requeue(handle, counts, 0, handle.consumer ? held : 0);
    }
    handle.state = Handle::State::kVoid;
  }
  for (const std::string& name : gone) delete_queue(name);
}

void Model::crash_nodes() {
  for (auto& [name, queue] : queues_) {
    queue.consumers.clear();
    if (queue.declared.durable) {
      // After a crash, a node knows only approximately which messages it delivered, so it may flag
      // an undelivered message as redelivered.
      for (ModelMessage& message : queue.ready) {
        if (queue.used && message.seen.redelivered == Flag::kNo) {
          message.seen.redelivered = Flag::kMaybe;
        }
      }
    } else {
      queue.ready.clear();
      queue.letters.clear();
      queue.delayed.clear();
      queue.backing_off.clear();
      queue.window.clear();
    }
  }
  for (Handle& handle : handles_) {
    if (handle.state == Handle::State::kOpen && queue_of(handle)->declared.durable) {
      requeue(handle, false);
    }
    handle.state = Handle::State::kVoid;
  }
}

}  // namespace segue::conformance
