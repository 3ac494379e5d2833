#include "router/publish/inflight_publishes.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/names/fence_key.h"
#include "common/proto_helpers/throttle.h"
#include "router/base/errors.h"
#include "router/publish/temporary_copies.h"

namespace segue::router {

namespace {

// A batch id has a counter in its high bits, so that ids sort by age. Its low bits are the key of
// its backlog, so that a confirm leads to the backlog without another table.
constexpr int kKeyBits = 13;
static_assert(2 * kMaxShards <= (1 << kKeyBits));

std::uint64_t backlog_key(ShardId shard, bool is_urgent) {
  return std::uint64_t{shard.value} + (is_urgent ? kMaxShards : 0);
}

constexpr Duration kMinBackoff = std::chrono::milliseconds(50);
constexpr Duration kMaxBackoff = std::chrono::seconds(1);
// How far publishes may run ahead of a node's rate limit. Covers the time between two ticks.
constexpr Duration kPacingBurst = std::chrono::milliseconds(60);
// Under a rate limit, each publish delays the next in proportion to its size, by at most this long.
constexpr Duration kMaxPacingPause = std::chrono::seconds(1);
// Clients are not told that a shard is blocked while it pauses for less than this, as in a move.
constexpr Duration kUnreportedPause = std::chrono::seconds(1);
// The interval between calls of review_unsent(), which visits every unsent publish and is therefore
// too expensive for each tick.
constexpr Duration kUnsentReviewInterval = std::chrono::milliseconds(200);

// Returns the part of the node's window that a publish occupies. Credit ignores headers, but large
// ones must not pile up in the socket to a slow node, where closing their session cannot free them.
std::uint64_t window_cost(const PendingPublish& publish) {
  return std::max<std::uint64_t>(publish.cost, publish.wire.batch().size());
}

// Returns true if the node may accept the same publish later.
bool is_temporary(const v1::Error& error) {
  return error.code() == static_cast<std::uint32_t>(Code::kShardBlocked) ||
         error.code() == static_cast<std::uint32_t>(Code::kShardUnavailable);
}

v1::Error with_full_disk(v1::Error error, ShardId shard) {
  error.mutable_cause()->set_reason(Cause::DISK_FULL);
  error.mutable_cause()->add_arguments(std::to_string(shard.value));
  return error;
}

// Keeps a rejection from implying that an earlier attempt stored nothing.
v1::Error with_earlier_attempt(const PendingPublish& publish, v1::Error error) {
  if (publish.sent_before) {
    *error.mutable_text() +=
        "; the message was in flight when its node failed or disconnected and may have been stored";
  }
  return error;
}

// Returns true if the client resends one of the messages after a rejection. A synced batch can also
// repeat a retained message with QoS 0, which is not persistent and which nobody resends.
bool will_be_resent(const PendingPublish& publish) {
  v1::MessageBatch batch;
  return publish.ledger->options().resends_in_order && !publish.wire.skips_sync() &&
         batch.ParseFromString(publish.wire.batch()) &&
         std::ranges::any_of(batch.headers(), [](const v1::MessageHeader& header) {
           return header.properties().delivery_mode() == 2;
         });
}

// Returns the error of an earlier publish that `publish` must not overtake, or null.
const v1::Error* earlier_rejection(const PendingPublish& publish) {
  const v1::Error* const rejection = publish.ledger->lasting_rejection(publish.shard());
  return rejection == nullptr || publish.wire.skips_sync() ? nullptr : rejection;
}

}  // namespace

InflightPublishes::InflightPublishes(const CatalogView& catalog, ShardRoutes& routes,
                                     HeldPublishes& held, Duration timeout, const LoopTime& time,
                                     Listener& listener, Logger& log)
    : catalog_(catalog),
      routes_(routes),
      held_(held),
      timeout_(timeout),
      time_(time),
      listener_(listener),
      log_(log) {}

InflightPublishes::Peer& InflightPublishes::peer_of(Node& node) {
  Peer& peer = peers_[&node];
  peer.node = &node;
  return peer;
}

InflightPublishes::Backlog& InflightPublishes::backlog_of(ShardId shard, bool is_urgent) {
  const auto [found, added] = backlogs_.try_emplace(backlog_key(shard, is_urgent));
  Backlog& backlog = found->second;
  if (added) {
    backlog.shard = shard;
    backlog.is_urgent = is_urgent;
    backlog.route = &routes_.of(shard);
    Node* node = backlog.route->node;
    backlog.peer = node == nullptr ? nullptr : &peer_of(*node);
  }
  return backlog;
}

std::string InflightPublishes::unavailable_reason(const Backlog& backlog) const {
  if (!backlog.route->usable()) return backlog.route->problem();
  const Node& node = *backlog.peer->node;
  if (!backlog.peer->blocked_reason.empty()) {
    return fmt::format("node {} is not accepting publishes: {}", node.id,
                       backlog.peer->blocked_reason);
  }
  return backlog.paused ? backlog.pause_reason : std::string();
}

std::string InflightPublishes::unavailable_reason(ShardId shard, Node* node) const {
  const auto backlog = backlogs_.find(backlog_key(shard, false));
  if (backlog != backlogs_.end()) return unavailable_reason(backlog->second);
  if (node == nullptr) return "its node is not known to this router";
  if (!node->up) return node->unreachable();
  return node->state.blocked_reason();
}

bool InflightPublishes::available(const Backlog& backlog) const {
  return backlog.route->usable() && (backlog.peer->blocked_reason.empty() || backlog.is_urgent) &&
         !backlog.paused;
}

v1::Throttle InflightPublishes::throttle_of(const Backlog& backlog) const {
  const std::string& node = backlog.route->node_id;
  if (!backlog.route->usable()) return make_throttle(v1::THROTTLE_SHARD_UNAVAILABLE, node);
  const Peer& peer = *backlog.peer;
  if (!peer.blocked_reason.empty())
    return make_throttle(alarm_reason(peer.node->state.blocked_by()), node);
  if (backlog.paused) return backlog.pause_cause;
  return make_throttle(
      peer.paced_until > time_.now ? v1::THROTTLE_GARBAGE_COLLECTION : v1::THROTTLE_NODE_BUSY,
      node);
}

bool InflightPublishes::fails_fast(const Backlog& backlog) const {
  return backlog.route->usable() && backlog.peer->node->state.refuses_publishes() &&
         !backlog.is_urgent;
}

bool InflightPublishes::has_full_disk(ShardId shard) const {
  const auto backlog = backlogs_.find(backlog_key(shard, false));
  return backlog != backlogs_.end() && fails_fast(backlog->second);
}

bool InflightPublishes::has_room(const Peer& peer, std::uint64_t cost) const {
  if (!draining_ && peer.paced_until > time_.now + kPacingBurst) return false;
  // A batch that alone exceeds the node's limit on unconfirmed bytes may still be sent when nothing
  // else is in flight.
  return peer.in_flight_bytes == 0 || peer.in_flight_bytes + cost <= peer.window_bytes;
}

std::size_t InflightPublishes::pending() const {
  std::size_t count = 0;
  for (const auto& [key, backlog] : backlogs_) count += backlog.pending.size();
  return count;
}

bool InflightPublishes::has_pending_before(std::uint64_t mark, ShardId shard) const {
  const auto backlog = backlogs_.find(backlog_key(shard, false));
  return backlog != backlogs_.end() && !backlog->second.pending.empty() &&
         backlog->second.pending.begin()->first >> kKeyBits < mark;
}

bool InflightPublishes::has_pending_for(const PublishLedger& ledger, ShardId shard, QueueId queue,
                                        std::uint64_t mark) const {
  constexpr int kMaxExamined = 1000;
  const auto backlog = backlogs_.find(backlog_key(shard, false));
  if (backlog == backlogs_.end()) return false;
  const Pending& pending = backlog->second.pending;
  auto entry = std::make_reverse_iterator(pending.lower_bound(mark << kKeyBits));
  for (int i = 0; i < kMaxExamined && entry != pending.rend(); ++i, ++entry) {
    const PendingPublish& publish = *entry->second;
    if (publish.ledger.get() == &ledger &&
        std::ranges::count(publish.wire.targets(), queue.value, &v1::QueueTarget::queue_id) > 0)
      return true;
  }
  return false;
}

bool InflightPublishes::any_pending(
    ShardId shard, const std::function<bool(const PendingPublish&)>& matches) const {
  const auto backlog = backlogs_.find(backlog_key(shard, false));
  return backlog != backlogs_.end() &&
         std::ranges::any_of(backlog->second.pending,
                             [&](const auto& entry) { return matches(*entry.second); });
}

BulkWindow::Feedback InflightPublishes::take_feedback() {
  BulkWindow::Feedback feedback{std::nullopt, std::exchange(beside_light_publisher_, false)};
  for (auto& [node, peer] : peers_) {
    feedback.commit_time =
        std::max(feedback.commit_time, std::exchange(peer.fastest_commit, std::nullopt));
  }
  return feedback;
}

void InflightPublishes::announce_light_publisher() {
  for (auto& [node, peer] : peers_) peer.announces_light_publisher = true;
}

// ---- sending

void InflightPublishes::submit(std::unique_ptr<PendingPublish> publish) {
  const bool is_urgent = is_urgent_publish(publish->wire.producer_id(), publish->bodies.size());
  Backlog& backlog = backlog_of(publish->shard(), is_urgent);
  const std::uint64_t batch_id = next_number_++ << kKeyBits | backlog_key(backlog.shard, is_urgent);
  publish->wire.set_batch_id(batch_id);
  if (const v1::Error* const error = earlier_rejection(*publish)) return reject(*publish, *error);
  PublishLedger& ledger = *publish->ledger;
  const bool expects_more = ledger.detect_pipelining(backlog.route->node, time_.now);
  if (publish->hold == nullptr) ledger.add_pending_batch();
  PendingPublish& added = *publish;
  const auto entry =
      backlog.pending.emplace_hint(backlog.pending.end(), batch_id, std::move(publish));
  mark_unsent(backlog, added);
  if (available(backlog)) {
    run(backlog);
    if (expects_more && added.sent && added.count == 1 && !added.wire.skips_sync())
      backlog.peer->node->outbox.defer_until(time_.now + PipeliningDetector::kMaxGap);
    return;
  }
  added.waiting_since = time_.now;
  track_stall(backlog);
  if (keep_waiting(backlog, added)) {
    begin_waiting(backlog, added, unavailable_reason(backlog));
  } else {
    remove_unsent(backlog, entry);
  }
}

void InflightPublishes::mark_unsent(Backlog& backlog, PendingPublish& publish) {
  publish.sent = false;
  const std::uint64_t batch_id = publish.wire.batch_id();
  backlog.next_unsent = backlog.unsent == 0 ? batch_id : std::min(backlog.next_unsent, batch_id);
  ++backlog.unsent;
}

void InflightPublishes::run(Backlog& backlog) {
  if (backlog.unsent == 0) return;
  if (!backlog.runnable) {
    backlog.runnable = true;
    backlog.peer->runnable.push_back(&backlog);
  }
  pump(*backlog.peer);
}

void InflightPublishes::pump(Peer& peer) {
  // Serve shards round-robin, so that one shard's backlog does not delay the others.
  while (!peer.runnable.empty()) {
    Backlog& backlog = *peer.runnable.front();
    if (backlog.unsent == 0 || !available(backlog)) {
      backlog.runnable = false;
      peer.runnable.pop_front();
      continue;
    }
    const auto found = backlog.pending.find(backlog.next_unsent);
    PendingPublish& next = *found->second;
    if (const v1::Error* const error = earlier_rejection(next)) {
      reject(next, with_earlier_attempt(next, *error));
      remove_unsent(backlog, found);
      continue;
    }
    if (!has_room(peer, window_cost(next))) return;
    peer.runnable.pop_front();
    send(backlog, next);
    if (backlog.unsent > 0) {
      peer.runnable.push_back(&backlog);
    } else {
      backlog.runnable = false;
    }
  }
}

void InflightPublishes::send(Backlog& backlog, PendingPublish& publish) {
  publish.sent = true;
  ++backlog.in_flight;
  ++in_flight_;
  Peer& peer = *backlog.peer;
  peer.in_flight_bytes += window_cost(publish);
  if (const std::uint64_t limit = peer.node->state.publish_limit_bytes_per_second(); limit > 0) {
    const Duration pause = std::chrono::microseconds(window_cost(publish) * 1'000'000 / limit);
    peer.paced_until = std::max(peer.paced_until, time_.now) + std::min(pause, kMaxPacingPause);
  }
  --backlog.unsent;
  auto next = std::next(backlog.pending.find(publish.wire.batch_id()));
  while (backlog.unsent > 0 && next != backlog.pending.end() && next->second->sent) ++next;
  backlog.next_unsent = next == backlog.pending.end() ? 0 : next->first;
  publish.wire.set_is_unconfirmed(publish.when_stalled != WhenStalled::kReject);
  publish.wire.set_is_resent(publish.sent_before);
  publish.wire.set_resumes(std::exchange(backlog.resumes, false));
  publish.wire.set_has_light_publisher(std::exchange(peer.announces_light_publisher, false));
  publish.wire.set_client_publishes(std::exchange(client_publishes_, 0));
  backlog.peer->node->outbox.publish(publish.wire, publish.bodies, publish.required_index,
                                     publish.pairs);
}

// ---- replies

void InflightPublishes::on_confirm(Node& node, const v1::ShardConfirm& confirm) {
  const auto known = backlogs_.find(confirm.batch_id() & ((1 << kKeyBits) - 1));
  if (known == backlogs_.end()) return;
  Backlog& backlog = known->second;
  const auto found = backlog.pending.find(confirm.batch_id());
  if (found == backlog.pending.end() || !found->second->sent || backlog.peer == nullptr ||
      backlog.peer->node != &node) {
    return;
  }
  beside_light_publisher_ |= confirm.beside_light_publisher();
  if (confirm.has_error()) {
    on_refusal(backlog, found, confirm);
  } else {
    if (backlog.paused) refuse_overtaken(backlog, *found->second);
    backlog.backoff = kMinBackoff;
    if (confirm.durability() == v1::DURABILITY_SYNC && !found->second->wire.skips_sync()) {
      const Duration took = time_.now - found->second->received_at;
      backlog.peer->fastest_commit = std::min(took, backlog.peer->fastest_commit.value_or(took));
    }
    report_stored(*found->second, confirm);
    complete(backlog, found);
  }
  if (backlog.paused) retry_if_due(backlog);
  pump(*backlog.peer);
}

void InflightPublishes::report_stored(PendingPublish& publish, const v1::ShardConfirm& confirm) {
  if (!publish.sent_before) return listener_.on_stored(publish, confirm);
  v1::ShardConfirm qualified = confirm;
  for (v1::QueueRefusal& refused : *qualified.mutable_refusals()) {
    *refused.mutable_error() = with_earlier_attempt(publish, refused.error());
  }
  listener_.on_stored(publish, qualified);
}

void InflightPublishes::on_refusal(Backlog& backlog, Pending::iterator found,
                                   const v1::ShardConfirm& confirm) {
  const v1::Error& error = confirm.error();
  const bool temporary = is_temporary(error);
  if (confirm.outcome_unknown()) found->second->sent_before = true;
  if (confirm.not_leader()) {
    routes_.on_not_leader(*backlog.route);
  } else if (temporary) {
    pause(backlog, confirm);
  }
  const bool may_wait =
      !confirm.refused() ||
      decide_stall(found->second->when_stalled, StallCause::kDiskFull, {}, timeout_).action !=
          StallAction::kReject;
  if (temporary && may_wait && !found->second->is_abandoned()) {
    keep_refused(backlog, *found->second);
  } else {
    const v1::Error reason = confirm.refused() ? with_full_disk(error, backlog.shard) : error;
    reject(*found->second, with_earlier_attempt(*found->second, reason));
    complete(backlog, found);
  }
}

void InflightPublishes::reject(const PendingPublish& publish, const v1::Error& error) {
  if (is_temporary(error) && will_be_resent(publish))
    publish.ledger->keep_rejection(publish.shard(), error);
  listener_.on_refused(publish, error);
}

void InflightPublishes::complete(Backlog& backlog, Pending::iterator found) {
  PendingPublish& publish = *found->second;
  --backlog.in_flight;
  --in_flight_;
  backlog.peer->in_flight_bytes -= window_cost(publish);
  if (publish.hold == nullptr) publish.ledger->remove_pending_batch();
  backlog.last_reply_at = time_.now;
  backlog.stalled_since = backlog.down_since = TimePoint::max();
  backlog.pending.erase(found);
}

// Pauses sending to a shard after its node refused a publish. The pause grows exponentially. Newer
// publishes wait too, because the node refuses them until the router resends the refused one.
void InflightPublishes::pause(Backlog& backlog, const v1::ShardConfirm& confirm) {
  if (backlog.paused) return;
  backlog.paused = true;
  backlog.pause_reason = fmt::format("node {}: {}", backlog.route->node_id, confirm.error().text());
  backlog.pause_cause =
      confirm.has_throttle() ? confirm.throttle() : make_throttle(v1::THROTTLE_SHARD_UNAVAILABLE);
  if (backlog.pause_cause.node().empty()) backlog.pause_cause.set_node(backlog.route->node_id);
  backlog.backoff = std::clamp(backlog.backoff, kMinBackoff, kMaxBackoff);
  backlog.retry_at = time_.now + backlog.backoff;
  backlog.backoff *= 2;
  notify_waiting(backlog);
}

void InflightPublishes::keep_refused(Backlog& backlog, PendingPublish& publish) {
  --backlog.in_flight;
  --in_flight_;
  backlog.peer->in_flight_bytes -= window_cost(publish);
  mark_unsent(backlog, publish);
  begin_waiting(backlog, publish,
                backlog.paused ? backlog.pause_reason : unavailable_reason(backlog));
}

void InflightPublishes::refuse_overtaken(Backlog& backlog, const PendingPublish& stored) {
  for (auto earlier = backlog.pending.begin();
       earlier != backlog.pending.end() && earlier->first < stored.wire.batch_id();) {
    const PendingPublish& publish = *earlier->second;
    if (publish.sent || publish.ledger != stored.ledger) {
      ++earlier;
      continue;
    }
    reject(publish, refusal(backlog, publish));
    earlier = remove_unsent(backlog, earlier);
  }
}

InflightPublishes::Pending::iterator InflightPublishes::remove_unsent(Backlog& backlog,
                                                                      Pending::iterator found) {
  --backlog.unsent;
  if (found->second->hold == nullptr) found->second->ledger->remove_pending_batch();
  const bool was_next = found->first == backlog.next_unsent;
  auto next = backlog.pending.erase(found);
  if (was_next) {
    auto unsent = next;
    while (unsent != backlog.pending.end() && unsent->second->sent) ++unsent;
    backlog.next_unsent = unsent == backlog.pending.end() ? 0 : unsent->first;
  }
  return next;
}

void InflightPublishes::retry_if_due(Backlog& backlog) {
  // Wait for replies to all in-flight publishes first, so that resending preserves order.
  if (backlog.in_flight > 0 || time_.now < backlog.retry_at) return;
  backlog.paused = false;
  backlog.pause_reason.clear();
  backlog.resumes = true;
  if (available(backlog)) resume(backlog);
}

v1::Error InflightPublishes::refusal(const Backlog& backlog, const PendingPublish& publish) const {
  const bool reachable = backlog.route->usable();
  std::string text = fmt::format("shard {}: {}", backlog.shard.value, unavailable_reason(backlog));
  const Code code = reachable ? Code::kShardBlocked : Code::kShardUnavailable;
  const v1::Error error = with_earlier_attempt(publish, make_error(code, "", std::move(text)));
  return fails_fast(backlog) ? with_full_disk(error, backlog.shard) : error;
}

// ---- nodes

void InflightPublishes::on_node_up(Node& node) {
  Peer& peer = peer_of(node);
  peer.window_bytes = node.hello.publish_window_bytes();
  peer.in_flight_bytes = 0;
  peer.blocked_reason = node.state.blocked_reason();
  for (auto& [key, backlog] : backlogs_) {
    if (backlog.peer != &peer) continue;
    if (peer.blocked_reason.empty() || backlog.is_urgent) {
      resume(backlog);
    } else if (fails_fast(backlog)) {
      review_unsent(backlog);
    }
  }
}

void InflightPublishes::on_node_down(Node& node) {
  Peer& peer = peer_of(node);
  for (auto& [key, backlog] : backlogs_) {
    if (backlog.peer != &peer) continue;
    recall_in_flight(backlog);
    became_unavailable(backlog);
  }
}

// Prepares to resend the publishes that the shard's current node will not answer.
void InflightPublishes::recall_in_flight(Backlog& backlog) {
  if (std::exchange(backlog.runnable, false)) std::erase(backlog.peer->runnable, &backlog);
  in_flight_ -= std::exchange(backlog.in_flight, 0);
  backlog.paused = false;
  backlog.resumes = false;
  for (auto publish = backlog.pending.begin(); publish != backlog.pending.end();) {
    if (publish->second->sent) {
      backlog.peer->in_flight_bytes -= window_cost(*publish->second);
      publish->second->sent_before = true;
      mark_unsent(backlog, *publish->second);
    }
    publish =
        publish->second->is_abandoned() ? remove_unsent(backlog, publish) : std::next(publish);
  }
}

void InflightPublishes::on_route_switched(const ShardRoute& route) {
  for (const bool is_urgent : {false, true}) {
    Backlog& backlog = backlog_of(route.shard, is_urgent);
    recall_in_flight(backlog);
    Peer* previous = std::exchange(backlog.peer, &peer_of(*route.node));
    if (previous != nullptr) pump(*previous);
  }
}

void InflightPublishes::on_route_opened(const ShardRoute& route) {
  for (const bool is_urgent : {false, true}) {
    Backlog& backlog = backlog_of(route.shard, is_urgent);
    // A move may have throttled the shard before pausing it. That backoff no longer applies.
    backlog.paused = false;
    backlog.backoff = kMinBackoff;
    backlog.resumes = true;
    if (available(backlog)) {
      resume(backlog);
    } else {
      became_unavailable(backlog);
    }
  }
}

void InflightPublishes::on_node_state(Node& node) {
  Peer& peer = peer_of(node);
  if (node.state.publish_limit_bytes_per_second() == 0) peer.paced_until = {};
  const bool was_blocked = !peer.blocked_reason.empty();
  const bool is_blocked = !node.state.blocked_reason().empty();
  peer.blocked_reason = node.state.blocked_reason();
  if (was_blocked == is_blocked && !is_blocked) return;
  if (was_blocked != is_blocked) {
    log_.warn(is_blocked ? "node_blocked" : "node_unblocked",
              {{"node", node.id}, {"reason", peer.blocked_reason}});
  }
  for (auto& [key, backlog] : backlogs_) {
    if (backlog.peer != &peer || backlog.is_urgent) continue;
    if (!is_blocked) {
      if (backlog.paused) {
        retry_if_due(backlog);
      } else {
        resume(backlog);
      }
    } else if (!was_blocked) {
      became_unavailable(backlog);
    } else if (fails_fast(backlog)) {
      review_unsent(backlog);
    }
  }
}

void InflightPublishes::became_unavailable(Backlog& backlog) {
  if (fails_fast(backlog)) review_unsent(backlog);
  notify_waiting(backlog);
}

void InflightPublishes::notify_waiting(Backlog& backlog) {
  if (backlog.unsent == 0) return;
  const std::string reason = unavailable_reason(backlog);
  for (const auto& [batch_id, publish] : backlog.pending) {
    if (!publish->sent) begin_waiting(backlog, *publish, reason);
  }
}

void InflightPublishes::begin_waiting(Backlog& backlog, PendingPublish& publish,
                                      const std::string& reason) {
  if (publish.waiting_since == TimePoint{}) publish.waiting_since = time_.now;
  track_stall(backlog);
  if (may_be_held(publish.when_stalled)) return;
  if (backlog.route->paused() && time_.now < backlog.route->paused_at + kUnreportedPause) return;
  publish.ledger->report_throttle(throttle_of(backlog), time_.now);
  const SessionId session = publish.ledger->options().session;
  if (backlog.notified.insert(session).second) listener_.on_waiting(session, backlog.shard, reason);
}

void InflightPublishes::resume(Backlog& backlog) {
  if (backlog.route->paused()) return;
  for (const SessionId session : backlog.notified) listener_.on_resumed(session, backlog.shard);
  backlog.notified.clear();
  run(backlog);
}

void InflightPublishes::forget(PublishLedger& ledger) {
  for (auto& [key, backlog] : backlogs_) {
    backlog.notified.erase(ledger.options().session);
    if (!ledger.has_pending_batches()) continue;
    for (auto publish = backlog.pending.begin(); publish != backlog.pending.end();) {
      const bool drop = !publish->second->sent && publish->second->ledger.get() == &ledger &&
                        publish->second->is_abandoned();
      publish = drop ? remove_unsent(backlog, publish) : std::next(publish);
    }
  }
}

// ---- stalls

void InflightPublishes::track_stall(Backlog& backlog) const {
  // A node that returns and fails again before it has answered does not end the stall.
  const auto track = [&](TimePoint& since, bool is_stalled) {
    if (is_stalled) {
      since = std::min(since, time_.now);
    } else if (backlog.in_flight == 0) {
      since = TimePoint::max();
    }
  };
  if (backlog.down_since == TimePoint::max()) backlog.has_logged_drop = false;
  track(backlog.stalled_since, !available(backlog));
  track(backlog.down_since, !backlog.route->usable());
}

StallPlan InflightPublishes::plan_for(const Backlog& backlog, WhenStalled policy,
                                      TimeWaited waited) const {
  StallCause cause = fails_fast(backlog) ? StallCause::kDiskFull : StallCause::kShardUnavailable;
  if (!backlog.route->usable()) {
    waited.shard_down = time_.now - std::min(backlog.down_since, time_.now);
  } else if (!fails_fast(backlog) && backlog.paused &&
             backlog.pause_cause.reason() == v1::THROTTLE_DISK_ALARM &&
             backlog.pause_cause.node() != backlog.route->node_id) {
    cause = StallCause::kFollowerFull;
  }
  waited.cause = std::max(waited.cause, time_.now - std::min(backlog.stalled_since, time_.now));
  return decide_stall(policy, cause, waited, timeout_);
}

std::optional<Stall> InflightPublishes::stall_of(ShardId shard) {
  Backlog& backlog = backlog_of(shard, false);
  track_stall(backlog);
  if (backlog.stalled_since == TimePoint::max()) return std::nullopt;
  return Stall{plan_for(backlog, WhenStalled::kBlock, {}), throttle_of(backlog),
               unavailable_reason(backlog)};
}

bool InflightPublishes::keep_waiting(Backlog& backlog, PendingPublish& publish) {
  PublishLedger& ledger = *publish.ledger;
  const bool is_stalled = !available(backlog);
  if (publish.hold == nullptr && !(is_stalled && may_be_held(publish.when_stalled)))
    ledger.report_throttle(throttle_of(backlog), time_.now);
  // Once its session has ended, only HeldPublishes can account for a publish.
  if (!is_stalled && !ledger.closed()) return true;
  const StallPlan plan =
      plan_for(backlog, publish.when_stalled,
               {.publish = time_.now - std::max(publish.waiting_since, backlog.last_reply_at),
                .cause = ledger.closed() ? Duration::max() : Duration::zero()});
  if (plan.drops_temporary_copies) {
    const DroppedCopies dropped = drop_temporary_copies(catalog_, publish);
    dropped_copies_ += dropped.count;
    if (dropped.count > 0 && !std::exchange(backlog.has_logged_drop, true)) {
      log_.warn("temporary_copies_dropped", {{"shard", backlog.shard.value},
                                             {"first_queue", dropped.example},
                                             {"reason", unavailable_reason(backlog)}});
    }
    if (publish.wire.targets().empty()) {
      listener_.on_stored(publish, {});
      return false;
    }
  }
  if (publish.hold != nullptr) return true;
  using enum StallAction;
  if ((plan.action == kHoldOrWait || plan.action == kHoldOrDrop) && held_.has_room(publish)) {
    listener_.on_stored(publish, {});
    ledger.remove_pending_batch();
    held_.hold(publish);
  } else if (plan.action == kHoldOrDrop || plan.action == kReject) {
    reject(publish, refusal(backlog, publish));
    return false;
  } else {
    report_stall(ledger, plan.action, time_.now);
    if (plan.action == kBlock) publish.header_window.reset();  // which other publishes need
  }
  return true;
}

void InflightPublishes::review_unsent(Backlog& backlog) {
  std::unordered_set<SessionId> relieved;
  for (auto entry = backlog.pending.begin(); entry != backlog.pending.end();) {
    PendingPublish& publish = *entry->second;
    if (publish.sent || keep_waiting(backlog, publish)) {
      ++entry;
      continue;
    }
    if (publish.wire.targets().empty()) relieved.insert(publish.ledger->options().session);
    entry = remove_unsent(backlog, entry);
  }
  if (relieved.empty()) return;
  // A client whose last waiting copy was dropped must not stay blocked until the node returns.
  for (const auto& [batch_id, publish] : backlog.pending)
    relieved.erase(publish->ledger->options().session);
  for (const SessionId session : relieved) {
    if (backlog.notified.erase(session) > 0) listener_.on_resumed(session, backlog.shard);
  }
}

void InflightPublishes::begin_drain() {
  draining_ = true;
  for (auto& [node, peer] : peers_) pump(peer);
}

void InflightPublishes::on_tick() {
  for (auto& [key, backlog] : backlogs_) {
    track_stall(backlog);
    if (backlog.paused) retry_if_due(backlog);
    if (backlog.route->paused()) notify_waiting(backlog);
  }
  for (auto& [node, peer] : peers_) pump(peer);
  if (time_.now < next_report_) return;
  next_report_ = time_.now + kUnsentReviewInterval;
  for (auto& [key, backlog] : backlogs_) {
    if (backlog.unsent > 0) review_unsent(backlog);
  }
}

}  // namespace segue::router
