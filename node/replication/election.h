#pragma once

#include <map>
#include <optional>
#include <string>

#include "node/replication/replication_context.h"

namespace segue::node {

/// Polls the other members of an in-sync set, and decides whether this node may claim the next
/// epoch. The votes bind nobody: the compare-and-swap in etcd picks the leader. Reactor thread
/// only.
class Election {
 public:
  /// `record` must list this node as in sync, and must not change. The references must outlive this
  /// object.
  Election(ReplicationContext& context, const v1::ReplicaSet& record)
      : context_(context), record_(record), began_(context.now()) {}

  /// Asks all other members again.
  void poll();
  void on_vote(const std::string& node, const v1::Vote& vote);
  /// Returns the record to claim, if the votes allow it. `last` is the end of this node's log.
  /// `complete` means that the log is known to have every committed entry.
  std::optional<v1::ReplicaSet> decide(LogPosition last, bool complete) const;
  /// Returns what the election is waiting for.
  std::string problem() const;

 private:
  struct Answer {
    v1::Vote vote;
    TimePoint received_at;
  };

  /// Returns null unless `node` has voted recently.
  const v1::Vote* find_vote(const std::string& node) const;

  ReplicationContext& context_;
  const v1::ReplicaSet& record_;
  const TimePoint began_;
  std::map<std::string, Answer> answers_;
};

}  // namespace segue::node
