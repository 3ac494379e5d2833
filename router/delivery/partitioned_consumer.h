#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <string>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

/// Joins the subscriptions to the partitions of a queue, its members, into one consumer: one
/// sequence of delivery tags, and one prefetch limit.
///
/// Each member gets an equal share of the limit, at least 1. A member that could use more grows
/// into the room that the others leave. Together they can then exceed the limit. The excess waits
/// here if the client is fast, and otherwise returns to its partition, whose member pauses. Paused
/// members take turns as the client settles. Not thread-safe.
class PartitionedConsumer {
 public:
  /// Consecutive deliveries of one member.
  struct Batch {
    ConsumerId member;
    std::uint64_t first_tag = 0;  // the member's
    std::uint32_t count = 0;
    std::string messages;  // a serialized DeliveryBatch
    SharedBytes bodies;
    TimePoint arrived{};
    google::protobuf::RepeatedField<std::uint64_t> keys{};  // see NodeDelivery.keys
  };
  /// Carries out the decisions. Must not call back into this object.
  class Output {
   public:
    virtual ~Output() = default;
    /// Sends the messages to the client, with its tags starting at `first_tag`.
    virtual void write(std::uint64_t first_tag, Batch& batch) = 0;
    /// Returns the messages to their partition as if they had not been delivered.
    virtual void release(const Batch& batch) = 0;
    virtual void set_limit(ConsumerId member, std::uint32_t prefetch, bool paused) = 0;
    /// Calls on_quiet() later, once the member's deliveries from before its pause have arrived.
    virtual void await_quiet(ConsumerId member) = 0;
    /// Calls review() within a few milliseconds.
    virtual void review_soon(ConsumerId member) = 0;
  };

  /// Continues an ordinary consumer, which becomes the member `first`. It has delivered the tags up
  /// to `last_tag`, of which the client holds `unsettled`. `entries` counts this object's memory
  /// use in map entries; like `output`, it must stay valid while any method is called.
  PartitionedConsumer(Output& output, std::size_t& entries, ConsumerId first, bool no_ack,
                      std::uint64_t last_tag, const RangeSet& unsettled);

  /// Adds a member, which must start with the limit share().
  void add(ConsumerId member) { members_[member].limit = share(); }
  void remove(ConsumerId member);
  std::vector<ConsumerId> members() const;
  /// Sets the limit of the whole consumer, where 0 is none, and the number of members that share
  /// it.
  void set_limit(std::uint32_t prefetch, std::uint32_t partitions);
  std::uint32_t prefetch() const { return prefetch_; }
  std::uint32_t share() const;
  /// Stops or restarts all deliveries to the client. Messages that arrive meanwhile are released.
  void set_paused(bool paused);
  bool paused() const { return paused_; }

  void on_delivery(Batch batch);
  void on_quiet(ConsumerId member);
  /// Forgets the member's deliveries, which its partition has requeued.
  void on_lost(ConsumerId member);
  /// Releases messages that have waited too long, and hands out unused room. Call every tick.
  void review(TimePoint now);

  struct Settled {
    std::map<ConsumerId, v1::Settle> parts;  // with each member's own tags
    std::string invalid;                     // the error text, if any tag was not open
    bool stale = false;                      // true if on_lost() has covered a tag
  };
  /// Splits a client's settle. Call fill() after sending the parts.
  Settled settle(const v1::Settle& settle, TimePoint now);
  /// Writes the waiting messages for which there is room.
  void fill(TimePoint now);
  /// Returns each member's highest tag among the newly received deliveries up to the client's
  /// `tag`.
  std::map<ConsumerId, std::uint64_t> receive(std::uint64_t tag);
  /// Returns the client's tag for a member's unsettled delivery, or 0.
  std::uint64_t tag_of(ConsumerId member, std::uint64_t own_tag) const;

  /// Returns the member's highest tag that was written to the client.
  std::uint64_t written_through(ConsumerId member) const {
    return members_.at(member).written_through;
  }
  std::uint64_t last_tag() const { return last_tag_; }
  std::uint64_t unsettled() const { return unsettled_; }
  std::size_t entries() const { return open_.size() + unreceived_.size(); }

 private:
  struct Member {
    std::uint32_t limit = 0;
    std::uint64_t unsettled = 0;  // written to the client
    std::uint64_t written_through = 0;
    std::uint64_t lost_through = 0;
    bool paused = false;  // to stay within the limit
    int awaited_quiets = 0;
  };
  /// Deliveries that are consecutive for the client and for their member.
  struct Run {
    ConsumerId member;
    NumberRange tags;  // the member's
  };

  std::uint64_t room() const;
  void write(Batch& batch);
  void release_waiting();
  void update(ConsumerId id) {
    output_.set_limit(id, members_.at(id).limit, paused_ || members_.at(id).paused);
  }
  void pause(ConsumerId id);
  /// Resumes up to `count` members, those that have been paused longest first. Returns their
  /// number.
  std::size_t resume(std::size_t count);
  void reset_limits();
  /// Returns the number of tags that were open.
  std::uint64_t take(const v1::SettledTags& tags, Settled& settled);

  Output& output_;
  std::size_t& entries_;
  const bool no_ack_;
  std::uint32_t prefetch_ = 0;
  std::uint32_t partitions_ = 1;
  bool paused_ = false;
  std::map<ConsumerId, Member> members_;
  std::deque<ConsumerId> turns_;  // the paused members
  std::deque<Batch> waiting_;
  std::uint64_t last_tag_;
  const std::uint64_t joined_at_;  // the last tag of the ordinary consumer
  std::uint64_t unsettled_ = 0;
  std::map<std::uint64_t, Run> open_;        // by the client's last tag
  std::map<std::uint64_t, Run> unreceived_;  // likewise
  /// The client's recent time per message, or max() before its first settle.
  Duration pace_ = Duration::max();
  TimePoint busy_since_{};
};

}  // namespace segue::router
