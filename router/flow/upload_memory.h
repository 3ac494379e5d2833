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
#include "router/base/memory_shares.h"
#include "router/flow/memory_pool.h"

namespace segue::router {

class Upload;

/// Owns the router's memory for messages that have only partly arrived. See
/// docs/design/flow-control.md.
///
/// An upload is admitted whole, so that it can finish with what it holds. Until then it holds
/// little, and its socket is not read. The uploads of one virtual host and size class are served in
/// order of arrival, so no size starves. Two kinds of upload may exceed the pool's limit:
///
/// - The oldest, if none has been admitted in its turn. So the uploads never stand still.
/// - One fast upload of each range of sizes. So slow uploads do not stop fast ones.
///
/// Not thread-safe.
class UploadMemory {
 public:
  using BytesByVhost = std::map<std::string, std::uint64_t, std::less<>>;

  /// `time` must outlive this object.
  UploadMemory(std::uint64_t budget, const LoopTime& time) : time_(time) { update(budget, 0, {}); }

  /// Sizes the pools by what the sessions leave of their `budget`. They use `charged_bytes`,
  /// including their uploads. Of those, `draining` are publishes that will soon have an outcome.
  /// Also takes back the unfilled memory of the uploads that are too slow for their admission.
  void update(std::uint64_t budget, std::uint64_t charged_bytes, BytesByVhost draining);
  /// Resumes the uploads that fit. Call before the connections have their turns.
  void end_iteration();

  std::uint64_t used_bytes() const;
  /// Returns the most that the uploads of all other virtual hosts hold.
  std::uint64_t bytes_outside(const std::string& vhost) const;
  std::vector<SessionId> waiting_sessions() const;
  /// Returns how long the oldest waiting upload has waited, or 0.
  Duration longest_wait() const;
  /// Returns how much each session holds of the memory for which uploads wait.
  std::map<SessionId, std::uint64_t> awaited_bytes() const;
  /// Returns those of the sessions whose uploads have stalled. The caller must close them.
  std::set<SessionId> take_stalled_sessions();

 private:
  friend class Upload;

  /// The uploads of one virtual host and range of sizes: small, medium, or a power of two above.
  /// They are listed by age, oldest first.
  struct WaitQueue {
    std::map<std::uint64_t, Upload*> all;
    std::map<std::uint64_t, Upload*> waiting;
    std::map<std::uint64_t, Upload*> waiting_and_fast;
    std::size_t admitted = 0;
    TimePoint admitted_at{};  // the last admission, or else the arrival of the first upload
    /// The admitted uploads that may exceed the limit, if any.
    const Upload* oldest = nullptr;
    Upload* fast = nullptr;
    /// The reservation for a message that announces no size, estimated from those that have
    /// recently finished in this queue. 0 means that there is no estimate yet.
    std::uint64_t usual_bytes = 0;
    /// Rises by two for each stalled upload, and falls by one for each that was alive after a wait.
    std::size_t suspicion = 0;
  };
  using WaitQueueKey = std::pair<std::string, std::uint64_t>;  // the virtual host and largest size

  /// Returns the pool that has the memory which `upload` wants, or null.
  MemoryPool* find_room(const Upload& upload);
  auto queues_of(const std::string& vhost) const;
  auto queues_of(const std::string& vhost, SizeClass size_class) const;
  bool has_waiters(const std::string& vhost, SizeClass size_class) const;
  /// Returns the oldest waiting upload of a size class that `qualifies`, or null. Examines only the
  /// head of each wait queue.
  Upload* first_waiter(const std::string& vhost, SizeClass size_class,
                       const std::function<bool(const Upload&)>& qualifies) const;
  /// Returns the uploads that hold memory for which others wait.
  std::vector<Upload*> awaited_uploads() const;
  /// Returns true if the sessions' budget has room for an upload beyond the limit of its pool.
  bool allows_excess(const Upload& upload) const;
  void serve_in_order(const std::string& vhost, SizeClass size_class);
  void serve_fast(WaitQueue& queue);
  void resume_beyond_limit(Upload& upload);

  const LoopTime& time_;
  BySizeClass<MemoryPool> pools_;
  MemoryPool unadmitted_pool_;
  std::map<WaitQueueKey, WaitQueue> wait_queues_;
  std::uint64_t last_ticket_ = 0;
  std::size_t upload_count_ = 0;
  std::size_t waiter_count_ = 0;
  BudgetShares shares_;
  std::uint64_t charged_bytes_ = 0;  // includes the excess that was allowed since update()
  BytesByVhost draining_;
  std::uint64_t draining_bytes_ = 0;  // the sum of `draining_`
  bool has_changed_ = false;          // since the waiters were last served
};

/// Holds the memory for the unfinished message of one session. Not thread-safe.
class Upload {
 public:
  /// This much needs no reservation, because any socket may read as far ahead.
  static constexpr std::uint64_t kUnreservedBytes = 16 << 10;
  /// The `max_bytes` of a message whose size is not known.
  static constexpr std::uint64_t kAnySize = 1ULL << 32;

  /// The state of a message, in bytes.
  struct Need {
    std::uint64_t received = 0;
    std::uint64_t held = 0;   // the memory that it has
    std::uint64_t next = 0;   // the memory that it needs to grow
    std::uint64_t whole = 0;  // the memory that it needs to finish, at most
    bool has_size = true;     // false if `whole` is only the limit on all messages
    bool may_wait = true;     // false until the client has filled the socket's least read-ahead
  };

  /// `memory` must outlive this object. `max_bytes` is the message's size, or a bound for it.
  /// `wake` reports that reserved_bytes() has changed, and must not call this object.
  Upload(UploadMemory& memory, SessionId session, const std::string& vhost, std::uint64_t max_bytes,
         std::function<void()> wake);
  ~Upload();
  Upload(const Upload&) = delete;
  Upload& operator=(const Upload&) = delete;

  /// Records the message's state, and reserves the memory that it needs. Returns false if it must
  /// wait for that. Time does not count towards a stall during a wait, or while `is_paused`.
  bool reserve(const Need& need, bool is_paused);
  /// Records that the message is complete.
  void finish();
  std::uint64_t reserved_bytes() const { return reservation_.bytes(); }
  /// Returns true if a message of at most `max_bytes` may stay in this upload's wait queue.
  bool suits(std::uint64_t max_bytes) const;

 private:
  friend class UploadMemory;

  enum class State : std::uint8_t { kUnadmitted, kWaiting, kAdmitted };

  const std::string& vhost() const { return wait_queue_->first.first; }
  SizeClass size_class() const { return size_class_of(wait_queue_->first.second); }
  /// Returns the size of the reservation that admits this upload.
  std::uint64_t wanted_bytes() const;
  /// Returns the time by which the client is behind the minimum upload rate. For a silent client,
  /// that is the time since its last bytes arrived.
  Duration lag() const;
  /// Returns true if the bytes so far, had they taken `elapsed`, would make this a fast upload.
  bool is_fast(Duration elapsed) const;
  /// Returns true if the next bytes need at most a quarter of the message's memory.
  bool is_at_start() const { return need_.next <= wanted_bytes() / 4; }
  /// Returns true if the unadmitted pool may provide the next bytes of a large message's start.
  bool may_start() const;
  /// Gets the memory for `need_`, or joins the wait queue. Requires State::kUnadmitted.
  void request();
  /// Handles a message that needs more than its admission, because its size was not known.
  void outgrow();
  void admit(MemoryPool& pool);
  void resume(MemoryPool& pool);
  /// Keeps only the memory for the next bytes, and needs another admission for the rest. Does
  /// nothing if the unadmitted pool lacks that memory.
  void give_back();
  void enter(State state);

  UploadMemory& memory_;
  const SessionId session_;
  const std::map<UploadMemory::WaitQueueKey, UploadMemory::WaitQueue>::iterator wait_queue_;
  const std::uint64_t ticket_;
  const std::function<void()> wake_;
  TimePoint started_at_;  // when the first bytes arrived, as far as is known
  Reservation reservation_;
  Need need_;
  State state_ = State::kUnadmitted;
  TimePoint state_since_;
  TimePoint progressed_at_;  // see lag()
  std::uint64_t progress_bytes_ = 0;
  bool is_unproven_ = false;  // has waited, and may have died meanwhile
  bool is_paused_ = false;
};

}  // namespace segue::router
