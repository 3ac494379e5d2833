#pragma once

#include <cstdint>
#include <string>

#include "common/messages/redrive.h"
#include "common/selection/queue_remover.h"
#include "common/selection/queue_writer.h"

namespace segue {

/// Moves or copies the matches of a QueueScan. A message is removed only after its copy is stored,
/// so a failure can duplicate it, but not lose it. Not thread-safe.
class MessageMover {
 public:
  struct Options {
    RedrivePlan plan;
    bool copy = false;
    bool dry_run = false;
  };

  /// `session` must outlive the mover.
  MessageMover(MessageSession& session, const std::string& source, const Options& options)
      : options_(options),
        remover_(session, source, options.dry_run),
        writer_(session, {.is_dry_run = options.dry_run}) {}

  /// Fails if the source is unavailable. The counts report the failures of single messages.
  Status move(Matches matches);

  const QueueWriter::Counts& written() const { return writer_.counts(); }
  const QueueRemover::Counts& removed() const { return remover_.counts(); }
  /// Returns the number of messages that stay, because no header names their original queue.
  std::uint64_t without_origin() const { return without_origin_; }
  /// Returns the number of messages that stay for any reason other than being held.
  std::uint64_t failed() const { return written().failed() + without_origin_; }
  std::uint64_t attempted() const { return written().stored + failed(); }
  /// Returns false once a destination has stopped answering, because each further attempt would
  /// only add possible duplicates.
  bool may_continue() const { return written().unknown == 0; }

 private:
  const Options options_;
  QueueRemover remover_;
  QueueWriter writer_;
  std::uint64_t without_origin_ = 0;
};

}  // namespace segue
