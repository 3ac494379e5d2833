#pragma once

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <mutex>
#include <string>
#include <vector>

#include "cli/load/latency_histogram.h"
#include "common/base/clock.h"
#include "segue/client.h"

namespace segue::cli {

/// Publishes benchmark messages on its own connection, at a fixed rate or as fast as the limit on
/// unconfirmed messages allows. The counters are thread-safe. The other results are valid only
/// after run() returns.
class LoadProducer {
 public:
  struct Options {
    client::ConnectionOptions connection;
    std::vector<std::string> queues;
    std::size_t first_queue = 0;  // index in `queues` of the first message's destination
    std::uint64_t size = 0;
    std::uint64_t window = 1000;
    double interval_ns = 0;   // time between messages; 0 means no rate limit
    double offset_ns = 0;     // delay from `start` to the first message
    std::uint64_t count = 0;  // messages to publish; 0 means publish until the time `end`
    TimePoint start;
    TimePoint end;
  };

  explicit LoadProducer(Options options);

  /// Publishes everything and waits for the confirms, unless `stop` becomes true.
  client::Status run(const std::atomic<bool>& stop);

  std::uint64_t published() const { return published_.load(std::memory_order_relaxed); }
  std::uint64_t confirmed() const { return confirmed_.load(std::memory_order_relaxed); }
  std::uint64_t rejected() const { return rejected_.load(std::memory_order_relaxed); }
  /// Returns the publish-to-confirm latencies in nanoseconds. With a fixed rate, they are measured
  /// from the scheduled publish time.
  const LatencyHistogram& latency() const { return latency_; }
  TimePoint last_confirm() const { return last_confirm_; }
  /// Returns the reason for the first rejection, or "" if there was none.
  const std::string& rejection() const { return rejection_; }

 private:
  void on_confirm(const client::ConfirmEvent& event);
  client::Status publish_all(client::Publisher& publisher, const std::atomic<bool>& stop);
  bool wait_for_window(const std::atomic<bool>& stop);
  TimePoint wait_for_time(const std::atomic<bool>& stop);
  bool finished(TimePoint now) const;

  const Options options_;
  const SystemClock clock_;
  // A ring buffer of send times, indexed by sequence number. It needs no mutex: an entry is written
  // before publish() and read in the confirm handler, and the client library's lock synchronizes
  // the two.
  std::vector<TimePoint> sent_at_;
  std::atomic<std::uint64_t> published_{0};
  std::atomic<std::uint64_t> settled_{0};  // number of messages confirmed or rejected
  std::mutex window_mutex_;                // held while updating settled_, to prevent a lost wakeup
  std::condition_variable window_opened_;
  std::atomic<std::uint64_t> confirmed_{0};
  std::atomic<std::uint64_t> rejected_{0};
  LatencyHistogram latency_;
  TimePoint last_confirm_;
  std::string rejection_;
};

/// The first kTimestampBytes of a body hold its send time. Smaller bodies have no timestamp.
inline constexpr std::size_t kTimestampBytes = 8;
void write_timestamp(std::string& body, TimePoint time);
TimePoint read_timestamp(std::string_view body);

}  // namespace segue::cli
