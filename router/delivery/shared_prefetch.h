#pragma once

#include <google/protobuf/repeated_field.h>

#include <cstdint>
#include <list>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "common/base/bytes.h"
#include "common/base/ids.h"
#include "common/base/loop_time.h"
#include "router/delivery/turn_order.h"

namespace segue::router {

/// Divides prefetch limits among *sources*: the subscriptions of the consumers on one channel. Each
/// consumer can have a limit for its partitions, and the channel one for all consumers. Free room
/// goes to the consumers in turn, and within a consumer to its sources in turn.
///
/// A node knows only its source's *window*, the most unsettled deliveries. A source with a backlog
/// gets a window for the room that it was granted. An idle source has a window without any room, so
/// that a new message needs no extra round trip. Such a message waits here briefly for its turn,
/// and otherwise returns to its queue. See docs/design/shared-prefetch.md.
///
/// Call serve() after the other methods. Not thread-safe.
class SharedPrefetch {
 public:
  /// Consecutive deliveries of one source.
  struct Batch {
    ConsumerId source;
    std::uint64_t first_tag = 0;  // the source's
    std::uint32_t count = 0;
    std::string messages;  // a serialized DeliveryBatch
    SharedBytes bodies;
  };
  /// Carries out the decisions, in order. Must not call back into this object.
  class Output {
   public:
    virtual ~Output() = default;
    /// Sends the messages to the client.
    virtual void write(Batch& batch) = 0;
    /// Returns the messages to their queue as if they had not been delivered.
    virtual void release(const Batch& batch) = 0;
    /// `window` is 0 to pause the source, or kUnlimited.
    virtual void set_window(ConsumerId source, std::uint64_t window) = 0;
    /// Calls on_barrier() later, after the deliveries that the earlier calls have allowed.
    virtual void send_barrier(ConsumerId source) = 0;
  };
  static constexpr std::uint64_t kUnlimited = UINT64_MAX;

  /// The references must outlive this object.
  SharedPrefetch(Output& output, const LoopTime& time) : output_(output), time_(time) {}
  SharedPrefetch(const SharedPrefetch&) = delete;
  SharedPrefetch& operator=(const SharedPrefetch&) = delete;

  /// Limits the unsettled deliveries of all consumers together. 0 means no limit.
  void set_limit(std::uint32_t limit);
  bool has_limit() const { return limit_ != kUnlimited; }
  /// Returns true if a part of that limit is neither held by the client nor granted.
  bool has_room() const { return used_ < limit_; }
  /// Adds or changes a consumer. A `limit` of 0 means none. A paused consumer gets no deliveries.
  void set_consumer(ConsumerId consumer, std::uint32_t limit, bool paused);
  /// Makes a new consumer's first delivery come from the first added source that has a message,
  /// and not from the fastest node. A client may leave after that delivery. Call before adding
  /// the sources that must take turns.
  void start_in_order(ConsumerId consumer) { members_.at(consumer).is_starting = true; }
  /// Switches on or off that the consumer holds only one delivery at a time.
  void set_one_at_a_time(ConsumerId consumer, bool is_on);
  /// Adds a source, of which the client holds `held` deliveries. A source that `may_have_backlog`
  /// waits for its turn.
  void add_source(ConsumerId consumer, ConsumerId id, std::uint64_t held, bool may_have_backlog);
  /// Removes a source, and its consumer if it has no other. Drops the unsent deliveries.
  void remove_source(ConsumerId id);
  bool empty() const { return members_.empty(); }

  /// `has_backlog` is true if the source would have sent more with a larger window.
  void on_delivery(Batch batch, bool has_backlog);
  /// Frees the room of `count` deliveries. Call serve() before the source learns of the settle,
  /// because it would otherwise use the room again.
  void on_settled(ConsumerId id, std::uint64_t count);
  /// Drops the unsent deliveries of a source that subscribes again. The client still holds `held`.
  void on_lost(ConsumerId id, std::uint64_t held = 0);
  /// Ignores a source that was removed.
  void on_barrier(ConsumerId id);

  /// Hands out the free room, and updates the windows.
  void serve();
  /// Returns overdue deliveries to their queues, takes back unused room, and calls serve(). Call
  /// every few milliseconds while needs_review(), and after on_barrier().
  void review();
  bool needs_review() const { return !watched_.empty(); }

 private:
  struct Member;
  struct Source {
    ConsumerId id;
    Member* member = nullptr;
    TurnPosition turn;
    std::optional<std::uint64_t> window;  // as last sent
    std::uint64_t held = 0;               // by the client
    std::uint64_t granted = 0;            // room that is reserved for deliveries yet to arrive
    std::list<Batch> unsent;
    std::uint64_t unsent_count = 0;
    std::int64_t unsent_since_ms = 0;  // on the wall clock, which includes pauses of the router
    TimePoint since{};  // when the source began to be watched, or last used its grant
    int barriers = 0;   // unanswered
    bool has_backlog = false;
    bool is_asked = false;      // may send without a grant, to show whether it has a backlog
    bool is_probed = false;     // has no backlog if the barriers arrive before a delivery
    bool is_returning = false;  // a delivery before the barriers would overtake returned ones
  };
  /// A consumer.
  struct Member {
    ConsumerId id;
    TurnPosition turn;
    std::uint64_t limit = kUnlimited;
    std::uint64_t used = 0;  // held or granted
    std::set<ConsumerId> sources;
    TurnOrder<Source> order;
    int misses = 0;  // unused grants since the last delivery
    bool is_paused = false;
    bool is_starting = false;
    bool takes_one = false;

    std::uint64_t own_limit() const { return is_starting || takes_one ? 1 : limit; }
  };

  /// Returns the most deliveries that the consumer can hold.
  std::uint64_t limit_of(const Member& member) const;
  std::uint64_t room_of(const Member& member) const;
  /// Returns the equal share of each of the consumer's sources, which is at least 1.
  std::uint64_t share_of(const Member& member) const;
  /// Returns the number of messages by which one source, or one consumer, may get ahead.
  std::uint64_t source_lead(const Member& member) const;
  std::uint64_t member_lead() const;
  std::uint64_t window_of(const Source& source) const;

  void grant(Source& source, std::uint64_t count);
  void revoke(Source& source);
  void write_granted(Source& source);
  void give_back(Source& source);
  /// Handles a source that was expected to deliver, but has no message.
  void on_empty(Source& source);
  void ask_sources(Member& member);
  /// Updates the source's place in the orders, after any change to it.
  void update(Source& source);
  /// Takes back the grants of the consumer's sources, after a change of its limits.
  void reset(const Member& member);
  void send_window(Source& source);

  Output& output_;
  const LoopTime& time_;
  std::uint64_t limit_ = kUnlimited;
  std::uint64_t used_ = 0;  // held or granted
  int misses_ = 0;          // unused grants since the last delivery
  TimePoint written_at_{};
  std::map<ConsumerId, Member> members_;
  std::map<ConsumerId, Source> sources_;
  TurnOrder<Member> order_;
  std::set<ConsumerId> changed_;  // the sources whose window may be outdated
  std::set<ConsumerId> watched_;  // the sources that are granted, asked, or have unsent messages
};

}  // namespace segue::router
