#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/loop_time.h"
#include "common/base/size_class.h"
#include "router/base/ids.h"
#include "router/flow/memory_pool.h"

namespace segue::router {

class Upload;

/// Owns the router's memory for messages that have only partly arrived. See
/// docs/design/flow-control.md.
///
/// An upload reserves memory in steps, as its bytes arrive. Without memory its socket is not read.
/// A virtual host has one wait queue for medium messages, and one for each power of two above. In
/// each, uploads that need only their last step come first, and the oldest may exceed the limit. So
/// one always finishes, and slow uploads do not stop those of another size. Not thread-safe.
class UploadMemory {
 public:
  using BytesByVhost = std::map<std::string, std::uint64_t, std::less<>>;

  /// `time` must outlive this object.
  UploadMemory(std::uint64_t budget, const LoopTime& time) : time_(time) { update(budget, 0, {}); }

  /// Sizes the pools by what the sessions leave of their `budget`. They use `charged_bytes`,
  /// including their uploads. Of those, `draining` are publishes that will soon have an outcome.
  void update(std::uint64_t budget, std::uint64_t charged_bytes, BytesByVhost draining);
  /// Resumes the uploads that fit. Call before the connections have their turns.
  void end_iteration();

  std::uint64_t used_bytes() const { return medium_pool_.used() + large_pool_.used(); }
  std::vector<SessionId> waiting_sessions() const;
  /// Returns the sessions whose uploads have stalled, and hold memory that others wait for.
  std::set<SessionId> stalled_sessions() const;

 private:
  friend class Upload;

  /// The uploads of one virtual host and range of sizes. They are listed by age, oldest first.
  struct WaitQueue {
    std::map<std::uint64_t, Upload*> all;
    std::map<std::uint64_t, Upload*> before_last_step;     // waiting
    std::map<std::uint64_t, Upload*> before_earlier_step;  // waiting
    const Upload* unlimited = nullptr;                     // may exceed the limit

    bool has_waiters() const { return !before_last_step.empty() || !before_earlier_step.empty(); }
  };
  using WaitQueueKey = std::pair<std::string, std::uint64_t>;  // the virtual host and largest size

  /// Returns the pool that has the memory which `upload` wants, or null.
  MemoryPool* find_room(const Upload& upload);
  MemoryPool& own_pool(SizeClass size_class) {
    return size_class == kLargeMessage ? large_pool_ : medium_pool_;
  }
  bool has_waiters(const std::string& vhost, SizeClass size_class) const;
  /// Returns true if the sessions' budget has room for an upload beyond the limit of its pool.
  bool allows_excess(const WaitQueueKey& key) const;
  void serve(const WaitQueueKey& key, WaitQueue& queue);

  const LoopTime& time_;
  MemoryPool medium_pool_;
  MemoryPool large_pool_;
  std::map<WaitQueueKey, WaitQueue> wait_queues_;
  std::uint64_t last_ticket_ = 0;
  std::size_t waiter_count_ = 0;
  std::uint64_t budget_ = 0;
  std::uint64_t charged_bytes_ = 0;  // includes the excess that was allowed since update()
  BytesByVhost draining_;
  std::uint64_t draining_bytes_ = 0;  // the sum of `draining_`
  bool has_changed_ = false;          // since the waiters were last served
};

/// Holds the memory for the unfinished message of one session. Not thread-safe.
class Upload {
 public:
  /// The `max_bytes` of a message whose size is not known.
  static constexpr std::uint64_t kAnySize = 1ull << 32;

  /// `memory` must outlive this object. `max_bytes` is the message's size, or a bound for it.
  /// `wake` reports that a wait has ended, and must not call this object.
  Upload(UploadMemory& memory, SessionId session, const std::string& vhost, std::uint64_t max_bytes,
         std::function<void()> wake);
  ~Upload();
  Upload(const Upload&) = delete;
  Upload& operator=(const Upload&) = delete;

  /// Returns true if the message's buffer may grow to `wanted_bytes`. Otherwise the upload joins
  /// its wait queue. In both cases, reserves the `used_bytes` that the buffer already has.
  bool reserve(std::uint64_t used_bytes, std::uint64_t wanted_bytes, bool is_last_step);
  /// Records that `received` of about `total` bytes have arrived. Time does not count towards a
  /// stall while the router has paused the socket.
  void note_progress(std::uint64_t received, std::uint64_t total, bool is_paused);
  /// Returns the value of the last note_progress().
  std::uint64_t received_bytes() const { return received_bytes_; }
  /// Returns true if a message of `total` bytes may stay in this upload's wait queue.
  bool suits(std::uint64_t total) const;

 private:
  friend class UploadMemory;

  const std::string& vhost() const { return wait_queue_->first.first; }
  SizeClass size_class() const { return size_class_of(wait_queue_->first.second); }
  bool has_stalled() const;
  /// Ends any wait, and makes the reservation `wanted_bytes_` of `pool`.
  void take_from(MemoryPool& pool);
  void end_wait();

  UploadMemory& memory_;
  const SessionId session_;
  const std::map<UploadMemory::WaitQueueKey, UploadMemory::WaitQueue>::iterator wait_queue_;
  const std::uint64_t ticket_;
  const std::function<void()> wake_;
  Reservation reservation_;
  std::uint64_t wanted_bytes_ = 0;
  std::uint64_t received_bytes_ = 0;
  /// When the last tenth of the message had arrived, and the bytes at that time.
  TimePoint progressed_at_;
  std::uint64_t progress_bytes_ = 0;
  bool is_waiting_ = false;
  bool is_paused_ = false;
};

}  // namespace segue::router
