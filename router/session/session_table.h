#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_map>

#include "router/session/session.h"

namespace segue::router {

/// Owns all sessions of this router. Each producer id has at most one session. Not thread-safe.
class SessionTable {
 public:
  /// A number of open sessions.
  struct Count {
    std::size_t all = 0;
    std::size_t regular = 0;  // without those whose Dialect is lightweight
  };

  /// Session ids count up from `id_base`, which must be chosen at random on each router start.
  explicit SessionTable(std::uint64_t id_base) : next_id_(id_base | 1) {}

  SessionId next_id() { return SessionId(next_id_++); }

  Session& add(std::unique_ptr<Session> session);
  /// Marks a session as open. Only open sessions count towards limits, so that peers that have not
  /// logged in cannot use them up. Management sessions never count.
  void open(Session& session);
  /// Assigns `producer_id` to the session. Requires that no other session holds that id.
  void register_producer(Session& session, const std::string& producer_id, std::int64_t wall_ms);
  /// Records that the client has gone. The session and its channels count towards no limit any
  /// more.
  void set_left(Session& session);
  void remove(SessionId id);

  Session* find(SessionId id);
  Session* find_producer(std::string_view producer_id);

  bool contains(SessionId id) const { return by_id_.contains(id); }
  /// Returns true if the session exists, and has not given up its exclusive queues.
  bool owns_queues(SessionId id) const;
  std::size_t size() const { return by_id_.size(); }
  std::size_t open_count() const { return count_.all; }
  Count count() const { return count_; }
  Count count_of(std::string_view user) const;
  /// Returns a token that counts as one of the user's channels for as long as it exists. Requires
  /// an open session.
  std::shared_ptr<const void> add_channel(const Session& session);
  std::size_t channel_count_of(std::string_view user) const;
  /// Returns the number of open sessions in the virtual host.
  std::size_t size(std::string_view vhost) const;
  void for_each(const std::function<void(Session&)>& visit) const;

  /// Excludes an active session from for_each_active() until its next wake(). Meanwhile,
  /// idle_bytes() includes `bytes`. Requires an open session with one channel and no unconfirmed
  /// publishes.
  void set_idle(Session& session, std::uint64_t bytes);
  /// Returns the memory that the idle sessions hold.
  std::uint64_t idle_bytes() const { return idle_bytes_; }
  std::size_t active_count() const { return active_.size(); }
  /// Requires that `visit` neither wakes a session nor calls set_idle().
  void for_each_active(const std::function<void(Session&)>& visit) const;

  /// Samples the sessions' counters now and then, so that Session::message_rate() covers the last
  /// 10 to 20 seconds and costs nothing for each message.
  void on_tick(TimePoint now);

  /// Counts the large bodies in the output of all sessions, each buffer once.
  MemoryAccount& shared_bodies() { return shared_bodies_; }

 private:
  /// Returns a number that orders a producer's sessions, like Kafka's producer epoch. It is the
  /// Unix time in milliseconds followed by a 20-bit counter, so it also increases across routers if
  /// their clocks agree.
  std::uint64_t next_producer_epoch(std::int64_t wall_ms);

  void uncount(const Session& session);

  MemoryAccount shared_bodies_;
  std::uint64_t next_id_;
  std::uint64_t last_producer_epoch_ = 0;
  std::unordered_map<SessionId, std::unique_ptr<Session>> by_id_;
  std::unordered_map<SessionId, Session*> active_;
  std::uint64_t idle_bytes_ = 0;
  std::unordered_map<std::string, Session*> by_producer_;
  std::map<std::string, std::size_t, std::less<>> count_of_vhost_;
  std::map<std::string, Count, std::less<>> count_of_user_;
  /// By user. Each open channel holds a copy of its session's token.
  std::map<std::string, std::map<SessionId, std::shared_ptr<const void>>, std::less<>>
      channel_tokens_;
  Count count_;
  TimePoint next_sample_{};
};

}  // namespace segue::router
