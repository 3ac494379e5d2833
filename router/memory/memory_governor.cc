#include "router/memory/memory_governor.h"

#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <functional>
#include <utility>
#include <vector>

namespace segue::router {

namespace {

// A review visits every active session, so it runs less often when there are many. With 10,000,
// it runs at least every 20 ticks, and on the next tick after 160 kB of input.
constexpr std::uint64_t kSessionsPerTick = 500;
constexpr std::uint64_t kInputBytesPerSession = 16;
constexpr std::chrono::seconds kMaxStall{30};
// If no delivery has waited for this long, a stall starts from the beginning.
constexpr std::chrono::seconds kMaxCheckInterval{5};
// Reading less than this is no progress, because it may be only heartbeats.
constexpr std::uint64_t kMinProgressBytes = 1024;

std::uint64_t left_after(std::uint64_t total, std::uint64_t used) {
  return total - std::min(total, used);
}

// Notifies the client of how much credit it may use to fill `memory_bytes`, up to `max_window`.
// Windows are powers of two, so that they rarely change.
void send_window(Session& session, std::uint64_t memory_bytes, std::uint64_t max_window) {
  PublishLedger& ledger = *session.ledger();
  const std::uint64_t current = ledger.options().window_bytes;
  const std::uint64_t memory_window = memory_bytes / ledger.amplification();
  const std::uint64_t window = std::clamp<std::uint64_t>(
      std::bit_floor(std::min(max_window, memory_window)), 1, ledger.options().credit_bytes);
  ledger.window_reason = window == ledger.options().credit_bytes ? v1::THROTTLE_UNCONFIRMED_LIMIT
                         : max_window < memory_window            ? v1::THROTTLE_BULK_PUBLISHER
                                                                 : v1::THROTTLE_ROUTER_MEMORY;
  if (current == 0 || current == window) return;
  ledger.set_window(window);
  v1::RouterFrame frame;
  frame.mutable_credit()->set_window_bytes(window);
  session.send(frame);
}

}  // namespace

void MemoryGovernor::on_tick() {
  ++ticks_;
  const bool is_tight = measured_ > shares_.lightweight_admission_bytes() &&
                        sessions_.open_count() > shares_.sessions();
  if (is_tight ||
      ticks_ * kSessionsPerTick + input_bytes_ / kInputBytesPerSession >= sessions_.active_count())
    review();
  if (time_.now >= next_reader_check_ && delivery_memory_.has_waiters()) close_stalled_readers();
}

std::uint64_t MemoryGovernor::awaited_bytes_of(const Session& session) const {
  if (!delivery_memory_.is_awaited(session.identity().vhost)) return 0;
  // Replies to gets and pages of retained messages are known only as a part of the session's total.
  return left_after(own_bytes_of(session) + session.shared_bytes(),
                    deliveries_.unawaited_bytes(session));
}

void MemoryGovernor::close_stalled_readers() {
  next_reader_check_ = time_.now + std::chrono::seconds(1);
  std::erase_if(readers_, [this](const auto& reader) {
    return time_.now > reader.second.checked_at + kMaxCheckInterval;
  });
  std::vector<std::pair<Session*, std::uint64_t>> stalled;
  std::uint64_t holders = 0;
  std::uint64_t total_bytes = 0;
  sessions_.for_each([&](Session& session) {
    if (!session.open() || session.ended()) return;
    const std::optional<std::uint64_t> position = session.output().read_position();
    const std::uint64_t bytes = position ? awaited_bytes_of(session) : 0;
    if (bytes == 0) return;
    ++holders;
    total_bytes += bytes;
    if (has_stalled(session, *position)) stalled.emplace_back(&session, bytes);
  });
  for (const auto& [session, bytes] : stalled) {
    // Closing a session with far less than the average would not end anyone's wait.
    if (bytes < total_bytes / holders / 2) continue;
    close(*session, bytes,
          fmt::format("the client has read nothing for {} s, while other clients wait for the "
                      "memory of its messages",
                      kMaxStall.count()));
  }
}

bool MemoryGovernor::has_stalled(const Session& session, std::uint64_t position) {
  const Reader current{position, time_.now, time_.now};
  Reader& reader = readers_.try_emplace(session.id(), current).first->second;
  if (position >= reader.position + kMinProgressBytes) reader = current;
  reader.checked_at = time_.now;
  const TimePoint since = std::max(reader.since, session.consumed_at());
  return time_.now - time_.recent_pause >= since + kMaxStall;
}

void MemoryGovernor::review() {
  input_bytes_ = 0;
  ticks_ = 0;
  held_ = sessions_.idle_bytes();
  std::uint64_t shared = 0;
  std::vector<std::pair<Session*, std::uint64_t>> idle;
  std::vector<Session*> publishers;
  std::vector<Session*> blocked;
  std::uint64_t may_block = 0;
  std::vector<BulkWindow::Publisher> published;  // parallel to `publishers`
  sessions_.for_each_active([&](Session& session) {
    if (!session.open() || session.ended()) return;
    const std::uint64_t bytes = own_bytes_of(session);
    held_ += bytes;
    shared += session.shared_bytes();
    PublishLedger& ledger = *session.ledger();
    if (ledger.recent_bytes > 0 || ledger.unconfirmed() > 0) {
      ledger.report_throttle(ledger.current_limit(), time_.now);
      publishers.push_back(&session);
      may_block += ledger.may_block ? 1 : 0;
      if (ledger.is_blocked(time_.now)) blocked.push_back(&session);
      published.push_back({std::exchange(ledger.recent_bytes, 0), ledger.bulk_at});
    } else if (ledger.held_bytes() == 0 && session.output().is_idle()) {
      idle.emplace_back(&session, bytes);
    }
  });
  // Each shared body counts once. The account also has those of sessions that have already ended,
  // and closing others would not release them any sooner.
  held_ += std::min(shared, sessions_.shared_bodies().used());
  for (const auto& [session, bytes] : idle) sessions_.set_idle(*session, bytes);
  if (const auto measured = std::exchange(measured_, std::nullopt)) {
    other_bytes_ = left_after(*measured, held_);
    budget_ = std::clamp(left_after(shares_.process_bytes(), other_bytes_),
                         shares_.min_session_bytes(), shares_.max_session_bytes());
    if (other_bytes_ > shares_.lightweight_shedding_bytes()) shed_lightweight();
  }
  // A window cannot be taken back when a disk fills up, and the input that waits behind it takes
  // up to twice as much memory again. So keep it small for every publisher that could be blocked.
  const std::uint64_t blocked_share =
      std::min(budget_ / 8, left_after(budget_ / 4, limit_blocked(blocked))) / (may_block + 1);
  if (held_ > budget_) shed(held_ - budget_);
  // Windows close well before sessions are shed, and leave a share for the next publisher.
  const std::uint64_t share = left_after(budget_ - budget_ / 4, held_) / (publishers.size() + 1);
  bulk_window_.update(published, publishes_.take_feedback(), time_.now);
  if (bulk_window_.has_light_publisher()) publishes_.announce_light_publisher();
  for (std::size_t i = 0; i < publishers.size(); ++i) {
    PublishLedger& ledger = *publishers[i]->ledger();
    ledger.bulk_at = published[i].bulk_at;
    send_window(*publishers[i], ledger.may_block ? std::min(share, blocked_share) : share,
                bulk_window_.of(published[i].bytes));
  }
}

std::uint64_t MemoryGovernor::own_bytes_of(const Session& session) const {
  return session.ledger()->held_bytes() + deliveries_.held_bytes(session) +
         session.output().unsent_bytes();
}

void MemoryGovernor::shed(std::uint64_t excess) {
  std::vector<std::pair<std::uint64_t, Session*>> holders;
  sessions_.for_each([&](Session& session) {
    if (!session.open() || session.ended()) return;
    const std::uint64_t bytes = own_bytes_of(session) + session.shared_bytes();
    if (bytes > 0) holders.emplace_back(bytes, &session);
  });
  // Among sessions whose sizes are within about 3 %, close the newest. Clients that reconnect then
  // cannot displace the transfers that are about to finish.
  const auto rank = [](const auto& holder) {
    const std::uint64_t step = std::max<std::uint64_t>(1, std::bit_floor(holder.first) / 32);
    return std::pair(holder.first - holder.first % step, holder.second->id());
  };
  std::sort(holders.begin(), holders.end(),
            [&](const auto& a, const auto& b) { return rank(a) > rank(b); });
  for (const auto& [bytes, session] : holders) {
    close(*session, bytes,
          fmt::format("the router is short of memory and this session holds the most ({} bytes); "
                      "keep fewer messages in flight or raise the router's memory_limit",
                      bytes));
    if (bytes >= excess) return;
    excess -= bytes;
  }
}

std::uint64_t MemoryGovernor::limit_blocked(std::vector<Session*> blocked) {
  std::ranges::sort(blocked, {}, [](const Session* session) {
    return std::pair(session->ledger()->blocked_since(), session->id());
  });
  std::uint64_t room = std::min(max_sessions_, shares_.sessions()) / 2;
  std::uint64_t total = 0;
  for (Session* const session : blocked) {
    const std::uint64_t bytes = own_bytes_of(*session);
    if (room > 0 && total + bytes <= budget_ / 2) {
      --room;
      total += bytes;
      continue;
    }
    close(*session, bytes,
          "too many publishers are waiting for space at this router; free some space, or use "
          "publisher confirms");
    held_ -= bytes;
  }
  return total;
}

void MemoryGovernor::shed_lightweight() {
  constexpr std::uint64_t kBusySessionBytes = 32 << 10;  // about that of a busy session with TLS
  std::vector<Session*> newest;
  sessions_.for_each([&](Session& session) {
    if (session.dialect().lightweight && session.open() && !session.ended() &&
        !session.identity().management)
      newest.push_back(&session);
  });
  std::ranges::sort(newest, std::greater(), &Session::id);
  const std::uint64_t guaranteed = left_after(shares_.sessions(), sessions_.count().regular);
  newest.resize(
      std::min(left_after(newest.size(), guaranteed),
               (other_bytes_ - shares_.lightweight_admission_bytes()) / kBusySessionBytes));
  for (Session* const session : newest) {
    close(*session, kBusySessionBytes,
          "the router is short of memory for its sessions; use another, or raise its memory_limit");
  }
}

void MemoryGovernor::close(Session& session, std::uint64_t bytes, std::string reason) {
  log_.warn("session_shed", {{"client", session.identity().client_name},
                             {"user", session.user()},
                             {"bytes", bytes},
                             {"memory_limit", shares_.limit},
                             {"reason", reason}});
  ++shed_sessions_;
  session.set_interrupted();
  session.close(Code::kResourceError, std::move(reason));
}

}  // namespace segue::router
