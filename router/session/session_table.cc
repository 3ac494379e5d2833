#include "router/session/session_table.h"

#include <algorithm>

#include "common/base/check.h"

namespace segue::router {

namespace {

constexpr int kSessionsPerMillisecondBits = 20;

}  // namespace

std::uint64_t SessionTable::next_producer_epoch(std::int64_t wall_ms) {
  const auto by_clock = static_cast<std::uint64_t>(wall_ms) << kSessionsPerMillisecondBits;
  last_producer_epoch_ = std::max(last_producer_epoch_ + 1, by_clock);
  return last_producer_epoch_;
}

Session& SessionTable::add(std::unique_ptr<Session> session) {
  Session& added = *session;
  by_id_.emplace(added.id(), std::move(session));
  active_.emplace(added.id(), &added);
  return added;
}

void SessionTable::open(Session& session) {
  session.set_open();
  if (session.identity().management) return;
  ++count_of_vhost_[session.identity().vhost];
  for (Count* const count : {&count_, &count_of_user_[session.principal().key()]}) {
    ++count->all;
    if (!session.dialect().lightweight) ++count->regular;
  }
}

void SessionTable::register_producer(Session& session, const std::string& producer_id,
                                     std::int64_t wall_ms) {
  if (!producer_id.empty()) SEGUE_CHECK(by_producer_.emplace(producer_id, &session).second);
  session.set_producer(producer_id, next_producer_epoch(wall_ms));
}

void SessionTable::set_left(Session& session) {
  uncount(session);
  session.set_left();
  session.wake();
}

void SessionTable::uncount(const Session& session) {
  const Session::Identity& identity = session.identity();
  if (!session.open() || identity.management || session.has_left()) return;
  if (--count_of_vhost_[identity.vhost] == 0) count_of_vhost_.erase(identity.vhost);
  const std::string user(session.principal().key());
  Count& of_user = count_of_user_[user];
  for (Count* const count : {&count_, &of_user}) {
    --count->all;
    if (!session.dialect().lightweight) --count->regular;
  }
  if (of_user.all == 0) count_of_user_.erase(user);
  const auto tokens = channel_tokens_.find(user);
  if (tokens == channel_tokens_.end()) return;
  tokens->second.erase(session.id());
  if (tokens->second.empty()) channel_tokens_.erase(tokens);
}

bool SessionTable::owns_queues(SessionId id) const {
  const auto found = by_id_.find(id);
  return found != by_id_.end() && found->second->owns_queues();
}

void SessionTable::remove(SessionId id) {
  const auto found = by_id_.find(id);
  if (found == by_id_.end()) return;
  const Session::Identity& identity = found->second->identity();
  // Unregister the producer id only if this session owns it. A session that never finished its
  // handshake may have asked for an id that another session is using.
  const auto producer = by_producer_.find(identity.producer_id);
  if (producer != by_producer_.end() && producer->second == found->second.get()) {
    by_producer_.erase(producer);
  }
  uncount(*found->second);
  found->second->wake();
  active_.erase(id);
  by_id_.erase(found);
}

SessionTable::Count SessionTable::count_of(std::string_view user) const {
  const auto found = count_of_user_.find(user);
  return found == count_of_user_.end() ? Count() : found->second;
}

std::shared_ptr<const void> SessionTable::add_channel(const Session& session) {
  if (session.has_left()) return std::make_shared<char>();
  std::shared_ptr<const void>& token = channel_tokens_[session.principal().key()][session.id()];
  if (token == nullptr) token = std::make_shared<char>();
  return token;
}

std::size_t SessionTable::channel_count_of(std::string_view user) const {
  const auto found = channel_tokens_.find(user);
  if (found == channel_tokens_.end()) return 0;
  std::size_t count = 0;
  for (const auto& [id, token] : found->second)
    count += static_cast<std::size_t>(token.use_count() - 1);
  return count;
}

std::size_t SessionTable::size(std::string_view vhost) const {
  const auto found = count_of_vhost_.find(vhost);
  return found == count_of_vhost_.end() ? 0 : found->second;
}

Session* SessionTable::find(SessionId id) {
  const auto found = by_id_.find(id);
  return found == by_id_.end() ? nullptr : found->second.get();
}

Session* SessionTable::find_producer(std::string_view producer_id) {
  const auto found = by_producer_.find(std::string(producer_id));
  return found == by_producer_.end() ? nullptr : found->second;
}

void SessionTable::for_each(const std::function<void(Session&)>& visit) const {
  for (const auto& [id, session] : by_id_) visit(*session);
}

void SessionTable::on_tick(TimePoint now) {
  constexpr std::chrono::seconds kSampleInterval{10};
  if (now < next_sample_) return;
  next_sample_ = now + kSampleInterval;
  for (const auto& [id, session] : by_id_) session->sample_messages();
}

void SessionTable::set_idle(Session& session, std::uint64_t bytes) {
  SEGUE_CHECK(active_.erase(session.id()) == 1);
  idle_bytes_ += bytes;
  session.call_on_wake([this, &session, bytes] {
    idle_bytes_ -= bytes;
    active_.emplace(session.id(), &session);
  });
}

void SessionTable::for_each_active(const std::function<void(Session&)>& visit) const {
  for (const auto& [id, session] : active_) visit(*session);
}

}  // namespace segue::router
