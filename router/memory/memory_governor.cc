#include "router/memory/memory_governor.h"

#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <map>
#include <set>
#include <span>
#include <utility>
#include <vector>

#include "common/proto_helpers/throttle.h"

namespace segue::router {

namespace {

// A review visits every active session, so it runs less often when there are many. With 10,000,
// it runs at least every 20 ticks, and on the next tick after 160 kB of input.
constexpr std::uint64_t kSessionsPerTick = 500;
constexpr std::uint64_t kInputBytesPerSession = 16;
constexpr std::chrono::seconds kMaxStall{30};
// Once a reader has been closed, its memory may go to further dead clients. These get only the time
// that a slow client needs to empty its socket's buffer, but at least kMinStall.
constexpr std::chrono::seconds kMinStall{3};
constexpr std::uint64_t kSlowBytesPerSecond = 16 << 10;
// If no delivery has waited for this long, a stall starts from the beginning.
constexpr std::chrono::seconds kMaxCheckInterval{5};
// Reading less than this is no progress, because it may be only heartbeats.
constexpr std::uint64_t kMinProgressBytes = 1024;
constexpr std::uint64_t kBusySessionBytes = 32 << 10;  // about that of a busy session with TLS
// About what a session and its connection take without their socket and their messages.
constexpr std::uint64_t kLeftSessionBytes = 8 << 10;

std::uint64_t left_after(std::uint64_t total, std::uint64_t used) {
  return total - std::min(total, used);
}

// Notifies the client of how much credit it may use to fill `memory_bytes`, up to `max_window`.
// Windows are powers of two, so that they rarely change.
void send_window(Session& session, std::uint64_t memory_bytes, std::uint64_t max_window) {
  PublishLedger& ledger = *session.ledger();
  const std::uint64_t memory_window = memory_bytes / ledger.amplification();
  const std::uint64_t window = std::clamp<std::uint64_t>(
      std::bit_floor(std::min(max_window, memory_window)), 1, ledger.options().credit_bytes);
  const auto reason = window == ledger.options().credit_bytes ? v1::THROTTLE_UNCONFIRMED_LIMIT
                      : max_window < memory_window            ? v1::THROTTLE_BULK_PUBLISHER
                                                              : v1::THROTTLE_ROUTER_MEMORY;
  if (!ledger.set_window(window, reason)) return;
  v1::RouterFrame frame;
  frame.mutable_credit()->set_window_bytes(window);
  session.send(frame);
}

std::string text_of(Closure::Reason reason, std::uint64_t bytes) {
  switch (reason) {
    case Closure::Reason::kCannotSettle:
      return "the connection's publishes are blocked, so it cannot acknowledge its deliveries; "
             "publish and consume on separate connections";
    case Closure::Reason::kAbandoned:
      return "the connection ended while its publishes waited, and the router cannot keep them; "
             "see `segue status` for the cause, or raise the router's memory_limit";
    case Closure::Reason::kStoppedReading:
      return "the client has stopped reading, while other clients wait for the memory of its "
             "messages";
    case Closure::Reason::kStalledUpload:
      return "the client's message has stopped arriving, or arrives at less than 16 KiB/s, while "
             "other clients wait for its memory";
    case Closure::Reason::kTooManyBlocked:
      return "too many publishers are blocked at this router; see `segue status` for the cause, "
             "or use publisher confirms";
    case Closure::Reason::kTooManySessions:
      return "the router is short of memory for its sessions; use another, or raise its "
             "memory_limit";
    case Closure::Reason::kUsesTheMost:
      break;
  }
  return fmt::format(
      "the router is short of memory and this session holds the most ({} bytes); "
      "keep fewer messages in flight or raise the router's memory_limit",
      bytes);
}

}  // namespace

void MemoryGovernor::on_tick() {
  ++ticks_;
  const bool is_tight = measured_ > shares_.lightweight_admission_bytes() &&
                        sessions_.open_count() > shares_.sessions();
  if (is_tight ||
      ticks_ * kSessionsPerTick + input_bytes_ / kInputBytesPerSession >= sessions_.active_count())
    review();
}

std::uint64_t MemoryGovernor::awaited_bytes_of(const Session& session) const {
  if (!delivery_memory_.is_awaited(session.identity().vhost)) return 0;
  // Replies to gets and pages of retained messages are known only as a part of the session's total.
  return left_after(own_bytes_of(session) + session.shared_bytes(),
                    deliveries_.unawaited_bytes(session));
}

Duration MemoryGovernor::longest_wait() const {
  return std::max(delivery_memory_.longest_wait(), upload_memory_.longest_wait());
}

std::uint64_t MemoryGovernor::own_bytes_of(const Session& session) const {
  return session.ledger()->memory_bytes() + deliveries_.memory_bytes(session) +
         session.output().unsent_bytes();
}

void MemoryGovernor::review() {
  input_bytes_ = 0;
  ticks_ = 0;
  charged_bytes_ = sessions_.idle_bytes();
  std::uint64_t shared = 0;
  UploadMemory::BytesByVhost draining;
  WaitingMemory::BytesByVhost waiting;
  waiting_bytes_ = blockable_bytes_ = 0;
  std::erase_if(held_sessions_, [this](const auto& one) { return !sessions_.contains(one.first); });
  bool has_blocked = false;
  std::vector<std::pair<Session*, std::uint64_t>> idle;
  std::vector<Session*> publishers;
  sessions_.for_each_active([&](Session& session) {
    if (!session.open() || session.ended()) return;
    const std::uint64_t bytes = own_bytes_of(session);
    shared += session.shared_bytes();
    has_blocked |= session.has_left();
    if (session.has_left() && hold(session, bytes)) return;
    charged_bytes_ += bytes;
    const PublishLedger& ledger = *session.ledger();
    if (ledger.may_block()) blockable_bytes_ += is_waiting(session) ? bytes : ledger.memory_bytes();
    if (is_waiting(session)) {
      waiting[session.identity().vhost] += bytes;
      waiting_bytes_ += bytes;
    }
    if (ledger.is_publishing() || is_waiting(session)) {
      publishers.push_back(&session);
      has_blocked |= ledger.is_blocked(time_.now);
      if (!ledger.is_blocked(time_.now))
        draining[session.identity().vhost] += ledger.memory_bytes();
    } else if (ledger.memory_bytes() == 0 && session.output().is_idle()) {
      idle.emplace_back(&session, bytes);
    }
  });
  // Each shared body counts once. The account also has those of sessions that have already ended,
  // and closing others would not release them any sooner.
  charged_bytes_ += std::min(shared, sessions_.shared_bodies().used());
  for (const auto& [session, bytes] : idle) sessions_.set_idle(*session, bytes);
  std::uint64_t excess_sessions = 0;
  if (const auto measured = std::exchange(measured_, std::nullopt)) {
    other_bytes_ = left_after(*measured, charged_bytes_);
    budget_ = std::clamp(left_after(shares_.process_bytes(), other_bytes_),
                         shares_.min_session_bytes(), shares_.max_session_bytes());
    excess_sessions = count_excess_sessions();
  }
  publishes_.waiting_memory().update(BudgetShares{budget_}.waiting_bytes(), waiting);
  enforce_limits(excess_sessions, has_blocked);
  // send_windows() needs the waiting publishers at the end.
  std::ranges::partition(publishers, [this](const Session* one) { return !is_waiting(*one); });
  send_windows(publishers);
  delivery_memory_.set_budget(budget_);
  upload_memory_.update(budget_, charged_bytes_, std::move(draining));
  for (const SessionId id : upload_memory_.waiting_sessions()) {
    if (const Session* const session = sessions_.find(id))
      session->ledger()->report_throttle(v1::THROTTLE_ROUTER_MEMORY, time_.now);
  }
}

bool MemoryGovernor::hold(const Session& session, std::uint64_t bytes) {
  MemoryPool& pool = publishes_.held().pool();
  const std::string& vhost = session.identity().vhost;
  bytes += kLeftSessionBytes;
  if (!held_sessions_.contains(session.id()) && !pool.fits(vhost, bytes)) return false;
  Reservation& memory = held_sessions_[session.id()];
  if (memory.bytes() != bytes) memory = pool.reserve(vhost, bytes);
  return true;
}

// ---- slowing down

void MemoryGovernor::send_windows(const std::vector<Session*>& publishers) {
  std::uint64_t waiting = 0;
  std::uint64_t may_block = 0;                   // but do not wait
  std::vector<BulkWindow::Publisher> published;  // parallel to `publishers`
  for (Session* const session : publishers) {
    PublishLedger& ledger = *session->ledger();
    // PublishQueues reports a reason that blocks, together with its details.
    if (const v1::Throttle limit = make_throttle(ledger.current_limit());
        limit.reason() != v1::THROTTLE_NONE && !is_blocking(limit))
      ledger.report_throttle(limit, time_.now);
    published.push_back({ledger.take_recent_bytes(), ledger.bulk_at()});
    if (ledger.may_block()) ++(is_waiting(*session) ? waiting : may_block);
  }
  // Slowing a bulk publisher down would not help one that waits.
  bulk_window_.update(std::span(published).first(publishers.size() - waiting),
                      publishes_.shards().take_feedback(), time_.now);
  if (bulk_window_.has_light_publisher()) publishes_.shards().announce_light_publisher();

  const BudgetShares shares{budget_};
  const std::uint64_t headroom = ceiling() - budget_;
  for (std::size_t i = 0; i < publishers.size(); ++i) {
    PublishLedger& ledger = *publishers[i]->ledger();
    ledger.set_bulk_at(published[i].bulk_at);
    // Waiting publishers take no more, so they are no rivals for one whose publishes are stored.
    const bool waits = is_waiting(*publishers[i]);
    const std::uint64_t waiting_rivals = waits ? waiting : 0;
    // Another virtual host's uploads do not count, as far as the process has room for them beyond
    // the budget.
    const std::uint64_t foreign_uploads =
        std::min(upload_memory_.bytes_outside(publishers[i]->identity().vhost), headroom);
    const std::uint64_t charged = left_after(charged_bytes_, foreign_uploads);
    std::uint64_t room = left_after(shares.window_bytes(), charged);
    // Waiting publishes may hold their memory forever, so they must not close other publishers'
    // windows.
    if (!waits) room = std::max(room, std::min(waiting_bytes_, left_after(budget_, charged)) / 8);
    // Leave a share for the next publisher.
    std::uint64_t share = room / (publishers.size() - waiting + waiting_rivals + 1);
    // A window cannot be taken back when a disk fills up, and the input that waits behind it takes
    // up to twice as much memory again. So keep it small for every publisher that could be blocked.
    if (ledger.may_block()) {
      share = std::min(share, shares.blockable_window_bytes(waits ? waiting_bytes_ : 0) /
                                  (may_block + waiting_rivals + 1));
    }
    send_window(*publishers[i], share, bulk_window_.of(published[i].bytes));
  }
}

// ---- closing

std::uint64_t MemoryGovernor::count_excess_sessions() const {
  if (other_bytes_ <= shares_.lightweight_shedding_bytes()) return 0;
  const SessionTable::Count count = sessions_.count();
  const std::uint64_t guaranteed = left_after(shares_.sessions(), count.regular);
  return std::min(left_after(count.all - count.regular, guaranteed),
                  (other_bytes_ - shares_.lightweight_admission_bytes()) / kBusySessionBytes);
}

std::uint64_t MemoryGovernor::ceiling() const {
  // Each pool can exceed its size by one message. With a small limit, that alone can exceed the
  // budget, although every session keeps to the rules. So can publishes without confirms, in a
  // burst or before their stall is known, and closing their sessions would lose them.
  const std::uint64_t reserved =
      delivery_memory_.used_bytes() + upload_memory_.used_bytes() + blockable_bytes_;
  const std::uint64_t available =
      std::min(shares_.peak_session_bytes(), left_after(shares_.process_bytes(), other_bytes_));
  return std::max(budget_, std::min(budget_ + reserved, available));
}

void MemoryGovernor::enforce_limits(std::uint64_t excess_sessions, bool has_blocked) {
  bool checks_readers = false;
  std::set<SessionId> stalled_uploads;
  if (time_.now >= next_stall_check_) {
    std::erase_if(last_stalls_,
                  [this](const auto& one) { return time_.now > one.second + kMaxStall; });
    next_stall_check_ = time_.now + std::chrono::milliseconds(last_stalls_.empty() ? 1000 : 250);
    checks_readers = delivery_memory_.has_waiters();
    stalled_uploads = upload_memory_.take_stalled_sessions();
    std::erase_if(readers_, [this](const auto& reader) {
      return time_.now > reader.second.checked_at + kMaxCheckInterval;
    });
  }
  const std::uint64_t excess_bytes = left_after(charged_bytes_, ceiling());
  const bool is_short = excess_bytes > 0 || excess_sessions > 0;
  if (!is_short && !has_blocked && !checks_readers && stalled_uploads.empty()) return;

  std::vector<SessionLoad> loads;
  sessions_.for_each([&](Session& session) {
    if (!session.open() || session.ended()) return;
    // Leave out the idle majority, unless any session may have to go.
    if (!is_short && !checks_readers && !stalled_uploads.contains(session.id()) &&
        !session.ledger()->is_blocked(time_.now) && !session.has_left())
      return;
    SessionLoad& load = loads.emplace_back(load_of(session));
    load.has_stalled_upload = stalled_uploads.contains(session.id());
    const auto position = checks_readers ? session.output().read_position() : std::nullopt;
    load.awaited_bytes = position ? awaited_bytes_of(session) : 0;
    load.has_stopped_reading = load.awaited_bytes > 0 && has_stopped_reading(session, *position);
  });
  std::uint64_t blocked_bytes = 0;
  for (const SessionLoad& load : loads) blocked_bytes += load.blocked_since ? load.own_bytes : 0;
  const OverloadLimits limits{.now = time_.now,
                              .block_timeout = block_timeout_,
                              .blocked_sessions = std::min(max_sessions_, shares_.sessions()) / 2,
                              .blocked_bytes = std::max(BudgetShares{budget_}.max_blocked_bytes(),
                                                        left_after(blocked_bytes, excess_bytes)),
                              .excess_sessions = excess_sessions,
                              .excess_bytes = excess_bytes};
  for (const Closure& closure : choose_sessions_to_close(loads, limits)) carry_out(closure);
}

SessionLoad MemoryGovernor::load_of(Session& session) const {
  SessionLoad load{
      .id = session.id(),
      .vhost = session.identity().vhost,
      .own_bytes = own_bytes_of(session),
      .shared_bytes = session.shared_bytes(),
      .is_lightweight = session.dialect().lightweight && !session.identity().management,
      .blockage = session.blockage()};
  if (session.ledger()->is_blocked(time_.now))
    load.blocked_since = session.ledger()->blocked_since();
  if (held_sessions_.contains(session.id())) {
    load.client = SessionLoad::Client::kLeftAndHeld;
    load.own_bytes = 0;
  } else if (session.has_left()) {
    load.client = SessionLoad::Client::kLeft;
  }
  return load;
}

bool MemoryGovernor::has_stopped_reading(const Session& session, ReadPosition position) {
  const Reader current{position.bytes, time_.now, time_.now};
  Reader& reader = readers_.try_emplace(session.id(), current).first->second;
  if (position.bytes >= reader.position + kMinProgressBytes) reader = current;
  reader.checked_at = time_.now;
  const TimePoint since = std::max(reader.since, session.consumed_at());
  Duration timeout = kMaxStall;
  // A worker that has just acknowledged a job may be busy with the next one.
  if (last_stalls_.contains(session.identity().vhost) &&
      time_.now >= session.consumed_at() + kMaxStall) {
    const std::uint64_t bytes =
        std::min(position.buffered_bytes, kSlowBytesPerSecond * kMaxStall.count());
    timeout = std::max<Duration>(kMinStall,
                                 std::chrono::milliseconds(1000 * bytes / kSlowBytesPerSecond));
  }
  return time_.now - time_.recent_pause >= since + timeout;
}

void MemoryGovernor::carry_out(const Closure& closure) {
  Session& session = *sessions_.find(closure.session->id);
  const std::uint64_t bytes = closure.session->own_bytes + closure.session->shared_bytes;
  std::string text = text_of(closure.reason, bytes);
  if (closure.reason == Closure::Reason::kCannotSettle) {
    // The session gets the same time again to give up its deliveries.
    session.blockage() = {.stuck_since = time_.now, .has_failed = true};
    return session.output().end_connection({Code::kResourceError, std::move(text)});
  }
  if (closure.reason == Closure::Reason::kAbandoned)
    return session.close(Code::kConnectionForced, std::move(text));
  if (closure.reason == Closure::Reason::kStoppedReading)
    last_stalls_[session.identity().vhost] = time_.now;
  log_.warn("session_shed", {{"client", session.identity().client_name},
                             {"user", session.user()},
                             {"bytes", bytes},
                             {"memory_limit", shares_.limit},
                             {"reason", text}});
  ++shed_sessions_;
  session.set_awaits_claims();
  session.close(Code::kResourceError, std::move(text));
}

}  // namespace segue::router
