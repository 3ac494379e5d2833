#pragma once

#include <cstdint>
#include <string>

#include "common/selection/queue_scan.h"

namespace segue {

/// Removes the matches of a QueueScan from their queue or from its retry backoff, and reserves them
/// while they are copied. Leaves alone the matches that another reservation holds, and by default
/// those that a consumer holds. Not thread-safe.
class QueueRemover {
 public:
  struct Counts {
    std::uint64_t removed = 0;
    std::uint64_t delayed = 0;  // how many of the removed messages were not yet due
    std::uint64_t running = 0;  // how many of the removed messages a consumer held
    std::uint64_t retried = 0;
    std::uint64_t held = 0;
    /// After a reservation: the copied messages that may still be in the queue, or that a consumer
    /// may have received too. In a purge: the messages that may or may not have been removed.
    std::uint64_t unknown = 0;
  };

  /// What purge() does with a match that a consumer holds.
  enum class Running : std::uint8_t { kKeep, kCancel };

  /// A dry run changes only the counts. The audit log names the fields of `filter`. `session` must
  /// outlive this object.
  QueueRemover(MessageSession& session, std::string queue, const MessageFilter& filter,
               bool is_dry_run, Running running = Running::kKeep);

  /// Keeps the messages from consumers until the next remove(), or until the session ends. Erases
  /// from `matches` those that could not be reserved, and returns the ones that may be held.
  Result<std::vector<FoundMessage>> reserve(Matches& matches);
  /// Removes the reserved messages that are still listed in `copied`, and releases the others.
  Status remove(Matches copied);
  /// Removes messages that have no copy. Erases from `matches` those that were not removed.
  Status purge(Matches& matches);
  /// Ends the retry backoff of the messages. Erases from `matches` those that were not in backoff.
  Status retry(Matches& matches);

  const Counts& counts() const { return counts_; }

 private:
  struct Taken {
    std::uint64_t held = 0;
    std::uint64_t running = 0;
    std::vector<FoundMessage> others;  // these are held, or have left the queue
    bool was_repeated = false;         // an earlier attempt may have removed the missing messages
  };

  /// Erases from `matches` the messages that were not taken.
  Result<Taken> take(v1::TakeMessages::Action action, Matches& matches);
  /// Does for a dry run what take() would do.
  Result<Taken> predict(v1::TakeMessages::Action action, Matches& matches) const;
  /// Finds the messages again after their shard has restarted, and erases those that have changed.
  Status refresh(v1::TakeMessages::Action action, Matches& matches);
  void count_removed(const Matches& matches);

  MessageSession& session_;
  const std::string queue_;
  const MessageFilter filter_;
  const bool is_dry_run_;
  const bool includes_running_;
  std::uint64_t reservation_ = 0;
  Counts counts_;
};

}  // namespace segue
