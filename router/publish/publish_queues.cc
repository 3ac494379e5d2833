#include "router/publish/publish_queues.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "common/catalog/replica_sets.h"

namespace segue::router {

namespace {

// The least work that an entry is charged, which covers requests and settles.
constexpr std::uint64_t kQueueEntryWork = 200;
// Operations that may run without a budget. Settles thus follow their publishes at once, before a
// client that has seen the confirms can close its session.
constexpr int kMaxOverdrawnEntries = 256;

/// Returns true for a wait that ends soon, whatever any client does.
bool is_brief(PublishWait wait) {
  return wait == PublishWait::kCpuTime || wait == PublishWait::kMemory;
}

}  // namespace

bool PublishQueues::Entry::may_overtake(PublishWait wait) const {
  if (batch == nullptr) return !is_brief(wait);
  const bool has_only_copies = batch->received.in_progress != nullptr;
  return has_only_copies && wait == PublishWait::kOrder;
}

PublishQueues::Entry PublishQueues::entry_of(IncomingBatch incoming) {
  PublishLedger& ledger = *incoming.session.ledger();
  const std::uint64_t bytes = incoming.received.batch->serialized().size();
  Entry entry{nullptr,
              {},
              ledger.charge_batch(bytes, PendingPublish::kBookkeepingBytes + bytes),
              ledger.charge(incoming.memory_bytes())};
  entry.batch = std::make_unique<IncomingBatch>(std::move(incoming));
  return entry;
}

PublishQueues::Queue& PublishQueues::queue_of(Session& session) {
  return queues_.try_emplace(session.id(), Queue{session}).first->second;
}

void PublishQueues::add(Session& session, ReceivedBatch received) {
  IncomingBatch incoming{session, std::move(received)};
  if (queues_.contains(session.id())) return push(session, entry_of(std::move(incoming)));
  if (const PublishWait wait = advance_(incoming); wait != PublishWait::kNone) {
    Queue& queue = queue_of(session);
    queue.entries.push_front(entry_of(std::move(incoming)));
    set_wait(queue, wait);
  } else if (incoming.rest != nullptr) {
    push(session, entry_of(std::move(*incoming.rest)));
  }
}

void PublishQueues::add_retained(Session& session, ReceivedBatch received,
                                 std::vector<bool> copies) {
  Entry messages = entry_of({session, received});
  messages.awaits_copies = true;
  (messages.batch->received.selected = copies).flip();
  received.selected = std::move(copies);
  received.in_progress = std::make_shared<char>();
  copies_[session.identity().vhost].push_back(
      {session.id(), received.in_progress, context_.time.now + kMaxWaitForCopies});
  add(session, std::move(received));
  push(session, std::move(messages));
}

void PublishQueues::push(Session& session, Entry entry) {
  Queue& queue = queue_of(session);
  const bool is_head = queue.wait == PublishWait::kNone || entry.may_overtake(queue.wait);
  queue.entries.insert(is_head ? queue.entries.begin() : queue.entries.end(), std::move(entry));
  if (is_head) serve(session.id());
}

bool PublishQueues::has_batch_before(SessionId session, std::uint64_t end_seq) const {
  const auto found = queues_.find(session);
  if (found == queues_.end()) return false;
  for (const Entry& entry : found->second.entries) {
    // The entries that never overtake are the batches in publish order.
    if (!entry.may_overtake(PublishWait::kOrder)) return entry.batch->received.first_seq < end_seq;
  }
  return false;
}

bool PublishQueues::any_batch(SessionId session,
                              const std::function<bool(const IncomingBatch&)>& matches) const {
  const auto found = queues_.find(session);
  return found != queues_.end() &&
         std::ranges::any_of(found->second.entries, [&](const Entry& entry) {
           return entry.batch != nullptr && matches(*entry.batch);
         });
}

bool PublishQueues::defers_operations(const Session& session) const {
  const auto found = queues_.find(session.id());
  return found != queues_.end() && is_brief(found->second.wait);
}

void PublishQueues::defer(Session& session, std::uint64_t bytes, Operation operation) {
  push(session, {nullptr, std::move(operation), session.ledger()->charge(bytes)});
}

void PublishQueues::end_turn(Session& session) {
  if (!defers_operations(session)) set_wait(queue_of(session), PublishWait::kCpuTime);
}

void PublishQueues::forget(const Session& session) {
  const auto queue = queues_.extract(session.id());
  if (queue.empty()) return;
  for (const Entry& entry : queue.mapped().entries) {
    if (entry.batch == nullptr || !may_be_held(entry.batch->received.when_stalled)) continue;
    const ReceivedBatch& received = entry.batch->received;
    for (std::uint32_t i = entry.batch->next_message; i < received.batch->count(); ++i)
      confirms_.count_orphaned(received.includes(i) ? 1 : 0);
  }
}

void PublishQueues::run() {
  context_.budget.refill();
  for (const SessionId session : std::exchange(awaiting_memory_, {})) {
    if (const auto found = queues_.find(session); found != queues_.end())
      turns_.push(found->second.session.identity().vhost, session);
  }
  while (!turns_.empty() && !context_.budget.exhausted()) {
    serve(turns_.pop());
    if (context_.budget.exhausted()) turns_.end_turn();
  }
}

void PublishQueues::release_retained() {
  for (auto& [vhost, waiting] : copies_) {
    while (!waiting.empty() && (waiting.front().in_progress.expired() ||
                                context_.time.now >= waiting.front().deadline)) {
      const auto found = queues_.find(waiting.front().session);
      waiting.pop_front();
      if (found == queues_.end()) continue;
      ++found->second.stored_copies;
      if (found->second.wait == PublishWait::kOrder) serve(found->first);
    }
  }
  std::erase_if(copies_, [](const auto& entry) { return entry.second.empty(); });
}

void PublishQueues::resume_deferred() {
  // Freed space goes to the session that has waited longest, so that none starves.
  std::vector<std::pair<std::optional<TimePoint>, SessionId>> waiting;
  for (const auto& [session, queue] : queues_) {
    if (queue.wait == PublishWait::kCatalog || queue.wait == PublishWait::kQuota)
      waiting.emplace_back(queue.session.ledger()->full_since(), session);
  }
  std::ranges::sort(waiting);
  for (const auto& [since, session] : waiting) serve(session);
}

void PublishQueues::serve(SessionId session) {
  const auto found = queues_.find(session);
  if (found == queues_.end()) return;
  Queue& queue = found->second;
  queue.wait = PublishWait::kCpuTime;  // an operation may cause further ones, which must queue
  set_wait(queue, handle_entries(queue));
  if (queue.wait != PublishWait::kNone) return;
  queue.session.ledger()->on_queue_progress();
  if (queue.has_sent_blocked) confirms_.on_resumed(session, kCatalogShard);
  queues_.erase(found);
}

PublishWait PublishQueues::handle_entries(Queue& queue) {
  RoutingBudget& budget = context_.budget;
  std::list<Entry>& entries = queue.entries;
  for (int overdrawn = 0; !entries.empty() && !queue.session.ended();) {
    if (budget.exhausted() && ++overdrawn > kMaxOverdrawnEntries) return PublishWait::kCpuTime;
    bool was_expensive = false;
    if (entries.front().batch == nullptr) {
      const std::uint64_t before = budget.spent();
      entries.front().operation();
      was_expensive = budget.spent() != before;
    } else if (const PublishWait wait = advance_head(queue); wait != PublishWait::kNone) {
      if (is_brief(wait)) return wait;
      const auto next = std::ranges::find_if(
          entries, [&](const Entry& entry) { return entry.may_overtake(wait); });
      budget.spend(entries.size());
      if (next == entries.end()) return wait;
      entries.splice(entries.begin(), entries, next);
      continue;
    }
    entries.pop_front();
    budget.spend(kQueueEntryWork);
    if (was_expensive && budget.exhausted()) return PublishWait::kCpuTime;
  }
  return PublishWait::kNone;
}

PublishWait PublishQueues::advance_head(Queue& queue) {
  Entry& head = queue.entries.front();
  if (head.awaits_copies) {
    if (queue.stored_copies == 0) return PublishWait::kOrder;
    --queue.stored_copies;
    head.awaits_copies = false;
    // The routes must include the bindings that were made while the batch waited.
    head.batch->received.time = context_.time;
  }
  PublishWait wait = advance_(*head.batch);
  while (wait == PublishWait::kNone && head.batch->rest != nullptr) {
    head.batch = std::move(head.batch->rest);
    wait = advance_(*head.batch);
  }
  head.route_memory = queue.session.ledger()->charge(head.batch->memory_bytes());
  return wait;
}

void PublishQueues::set_wait(Queue& queue, PublishWait wait) {
  const Session& session = queue.session;
  PublishLedger& ledger = *session.ledger();
  queue.wait = wait;
  // Waiting for a copy is part of every retained publish, and no sign of overload.
  ledger.set_queue_reason(is_brief(wait) ? v1::THROTTLE_ROUTING : v1::THROTTLE_NONE);
  if (wait == PublishWait::kCpuTime) turns_.push(session.identity().vhost, session.id());
  if (wait == PublishWait::kMemory) awaiting_memory_.push_back(session.id());
  if (wait != PublishWait::kCatalog && wait != PublishWait::kQuota) return;
  const IncomingBatch& head = *queue.entries.front().batch;
  if (may_be_held(head.received.when_stalled)) return;
  ledger.set_queue_reason(head.defer_throttle->reason());
  ledger.report_throttle(*head.defer_throttle, context_.time.now);
  // A publish with a confirm waits for space only until earlier ones are answered.
  if (wait == PublishWait::kQuota && head.received.when_stalled == WhenStalled::kReject) return;
  if (!std::exchange(queue.has_sent_blocked, true))
    confirms_.on_waiting(session.id(), kCatalogShard, head.defer_reason);
}

}  // namespace segue::router
