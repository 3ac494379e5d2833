#pragma once

#include <set>
#include <string>

#include "common/base/clock.h"
#include "common/catalog/catalog_state.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Whether the catalog's leader has all of it: its data directory may have been lost, or be an old
/// copy, and then other nodes have more. It cannot know before they have followed it, so it is
/// unsure until all have, or were waited for long enough. No I/O; reactor's thread.
class StaleLeaderDetector {
 public:
  /// `others`: the configuration's nodes but the leader. One that has not followed `until` then is
  /// taken for down. `began`: the leader had no catalog when it started, and began one.
  StaleLeaderDetector(std::string leader, std::set<std::string> others, TimePoint until, bool began)
      : leader_(std::move(leader)),
        awaited_(std::move(others)),
        awaited_until_(until),
        began_(began) {}

  /// `node` follows, and has the catalog up to `there`; the leader has it up to `here`.
  void on_follow(const std::string& node, const CatalogPosition& there,
                 const CatalogPosition& here);
  v1::CatalogStanding at(TimePoint now) const;
  /// Nobody is to be told of a catalog that the leader began until it is sure that there was none:
  /// who has taken it up does not change to another one before a restart.
  bool holds_back(TimePoint now) const { return began_ && at(now) == v1::CATALOG_STANDING_UNSURE; }
  /// Not empty: a node has more, and changes would make a second history of the catalog. Until the
  /// leader is started again.
  const std::string& why_behind() const { return why_behind_; }

 private:
  const std::string leader_;
  std::set<std::string> awaited_;
  const TimePoint awaited_until_;
  const bool began_;
  std::string why_behind_;
};

}  // namespace segue::node
