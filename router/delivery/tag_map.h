#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

/// Maps a consumer's consecutive delivery tags to those of its subscriptions. A consumer needs it
/// if it has several subscriptions, or if the router may return unsent deliveries. Not thread-safe.
class TagMap {
 public:
  /// Continues a consumer whose only subscription, `first`, has delivered the tags up to
  /// `last_tag`. The client holds the tags `unsettled`.
  TagMap(ConsumerId first, std::uint64_t last_tag, const RangeSet& unsettled);

  /// Assigns the client's tags to the subscription's `tags`, and returns the first one.
  std::uint64_t add(ConsumerId subscription, NumberRange tags, bool needs_ack);
  /// Makes the subscription's deliveries `own_tags` stale, because its node no longer has them.
  void on_lost(ConsumerId subscription, const RangeSet& own_tags);

  /// The part of a client's settle that belongs to one subscription.
  struct Part {
    v1::Settle settle;        // with the subscription's tags
    std::uint64_t ended = 0;  // the deliveries that are no longer unsettled
  };
  struct Settled {
    std::map<ConsumerId, Part> parts;
    std::string invalid;  // the error text, if any tag was not open
    bool stale = false;   // true if on_lost() has covered a tag
  };
  /// Splits a client's settle by subscription.
  Settled settle(const v1::Settle& settle);
  /// Returns each subscription's highest tag among the newly received deliveries up to the client's
  /// `tag`.
  std::map<ConsumerId, std::uint64_t> receive(std::uint64_t tag);
  /// Returns the client's tag for a subscription's unsettled delivery, or 0.
  std::uint64_t tag_of(ConsumerId subscription, std::uint64_t own_tag) const;
  /// Returns the client's tags for the unsettled deliveries among a subscription's `own_tags`.
  RangeSet tags_of(ConsumerId subscription, const RangeSet& own_tags) const;

  /// Returns the subscription's tag of the client's oldest unsettled delivery, or 0 if that belongs
  /// to another subscription.
  std::uint64_t oldest_tag(ConsumerId subscription) const;
  /// Returns the client's tag of its oldest unsettled delivery, or 0.
  std::uint64_t oldest_held() const;
  /// Returns the subscription's highest tag that was added, or 0.
  std::uint64_t written_through(ConsumerId subscription) const;
  std::uint64_t last_tag() const { return last_tag_; }
  std::uint64_t unsettled() const { return unsettled_; }
  std::uint64_t unsettled(ConsumerId subscription) const;
  /// Returns the number of map entries that grow with the deliveries.
  std::size_t entries() const { return open_.size() + unreceived_.size(); }

 private:
  struct Progress {
    std::uint64_t unsettled = 0;
    std::uint64_t written_through = 0;
  };
  /// Deliveries that are consecutive for the client and for their subscription.
  struct Run {
    ConsumerId subscription;
    NumberRange tags;  // the subscription's
    bool is_lost = false;
  };

  /// Returns the oldest entry of `open_` that is not stale, or null.
  const std::pair<const std::uint64_t, Run>* oldest_run() const;
  /// Returns the number of tags that were open.
  std::uint64_t take(const v1::SettledTags& tags, Settled& settled);

  std::map<ConsumerId, Progress> progress_;
  std::uint64_t last_tag_;
  const std::uint64_t joined_at_;  // the last tag from before this map existed
  std::uint64_t unsettled_;
  std::map<std::uint64_t, Run> open_;        // by the client's last tag
  std::map<std::uint64_t, Run> unreceived_;  // likewise
};

}  // namespace segue::router
