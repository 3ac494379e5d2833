#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "demo/publish_plan.h"
#include "demo/queue_plan.h"
#include "demo/record_file.h"

namespace segue::demo {

/// The properties that the demo verifies.
enum class Check {
  kPlacement,   // the queues are spread over all nodes
  kProcesses,   // no process exited or restarted unexpectedly
  kConfirmed,   // every message is confirmed, once
  kNoneLost,    // every confirmed message reached every queue whose pattern matches its key
  kRouting,     // no message reached a queue that does not match
  kContent,     // bodies and keys match the file's records
  kOrder,       // each producer's order is kept, except for redeliveries
  kDuplicates,  // every duplicate has the redelivered flag
  kLeftOver,    // the queues are empty at the end
};
inline constexpr std::size_t kCheckCount = 9;

/// Returns a one-line description of `check`.
std::string_view check_text(Check check);

/// The result of one check.
struct Finding {
  Check check;
  std::uint64_t failures = 0;
  std::vector<std::string> examples;  // the first few failures
};

/// The identity and content of a delivered message.
struct Arrival {
  std::uint64_t producer = 0;  // 0-based index of the producer
  std::uint64_t seq = 0;       // 1-based sequence number within that producer's messages
  std::uint64_t pass = 0;      // which repetition of the input file, starting at 1
  std::uint64_t record = 0;    // 0-based index of the record in the input file
  std::string_view routing_key;
  std::uint64_t hash = 0;  // body_hash() of the body
  bool redelivered = false;
};

/// Message counters of one queue.
struct QueueCounts {
  std::uint64_t routed = 0;       // confirmed messages that match the queue's bindings
  std::uint64_t consumed = 0;     // distinct messages delivered
  std::uint64_t redelivered = 0;  // deliveries with the redelivered flag
  std::uint64_t duplicates = 0;   // repeated deliveries
  bool operator==(const QueueCounts&) const = default;
};

/// Compares the confirms and deliveries of a run with those expected from the file and the plan.
/// Performs no I/O. Not thread-safe.
class Checker {
 public:
  /// `file` must outlive the checker. Other methods identify a queue by its index in `queues`.
  Checker(const RecordFile& file, const PublishPlan& plan, const std::vector<QueuePlan>& queues);

  /// Records that the producer's messages first..last were confirmed.
  void on_confirmed(std::size_t producer, std::uint64_t first, std::uint64_t last);
  /// Records that the producer's messages first..last were confirmed but reached no queue.
  void on_unroutable(std::size_t producer, std::uint64_t first, std::uint64_t last);
  /// Records that the broker rejected the producer's messages first..last.
  void on_rejected(std::size_t producer, std::uint64_t first, std::uint64_t last,
                   std::string_view why);
  /// Records a delivery from `queue`.
  void on_arrival(std::size_t queue, const Arrival& arrival);
  /// Records a failure that the caller detected.
  void fail(Check check, std::string what) { fail_times(1, check, std::move(what)); }

  /// Messages confirmed so far.
  std::uint64_t confirmed() const { return confirmed_; }
  /// Messages confirmed or rejected so far.
  std::uint64_t settled() const { return confirmed_ + rejected_; }
  /// Returns true once every message is confirmed or rejected and all expected deliveries have
  /// arrived.
  bool complete() const;
  QueueCounts counts(std::size_t queue) const;
  /// Returns the number of messages that `queue` receives in a complete run.
  std::uint64_t expected(std::size_t queue) const { return queues_[queue].expected; }

  /// Returns the result of every check, in enum order. Outstanding messages count as lost or
  /// unconfirmed, so call this once, at the end.
  std::vector<Finding> finish();

 private:
  /// One boolean per message, indexed by producer and then by sequence number.
  using Marks = std::vector<std::vector<bool>>;

  struct Queue {
    QueuePlan plan;
    std::vector<bool> matches;  // true for each input record that should be routed to this queue
    Marks seen;
    std::vector<std::uint64_t> highest;  // highest sequence number delivered from each producer
    std::uint64_t expected = 0;
    QueueCounts counts;
    std::uint64_t awaited = 0;  // messages confirmed for this queue but not yet delivered
  };

  Marks make_marks() const;
  void fail_times(std::uint64_t failures, Check check, std::string what);
  bool is_planned(std::size_t producer, std::uint64_t first, std::uint64_t last) const;
  bool settle(std::size_t producer, std::uint64_t seq, std::string_view how);
  bool check_content(const Queue& queue, const Arrival& arrival);
  void check_repetition(const Queue& queue, const Arrival& arrival, bool duplicate);
  void find_unconfirmed();
  void find_lost(const Queue& queue);
  std::string name(std::size_t producer, std::uint64_t seq) const;
  /// Formats a range like "messages 3-7 of producer 1".
  std::string range_name(std::size_t producer, std::uint64_t first, std::uint64_t last) const;

  const RecordFile& file_;
  const PublishPlan plan_;
  std::vector<Queue> queues_;
  Marks confirmed_marks_;
  Marks rejected_marks_;
  std::uint64_t confirmed_ = 0;
  std::uint64_t rejected_ = 0;
  std::array<Finding, kCheckCount> findings_;
};

}  // namespace segue::demo
