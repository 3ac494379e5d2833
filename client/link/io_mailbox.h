#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <utility>
#include <vector>

#include "common/zmq/zmq_socket.h"

namespace segue::client {

class ConsumerCore;

/// Passes work from other threads to the I/O thread and wakes it.
///
/// The mailbox can outlive the I/O thread, because the application may still ack a Delivery after
/// closing the connection. `mutex_` is held only to push or swap a vector.
class IoMailbox {
 public:
  using Command = std::function<void()>;

  // ---- any thread

  /// Queues `command` for the I/O thread. After close(), drops it and returns false.
  bool post(Command command);
  /// Notes that `consumer` has acks or a flow-control update to send. Must be followed by wake() or
  /// send_or_wake().
  void add_dirty(std::shared_ptr<ConsumerCore> consumer);
  /// Guarantees that the I/O thread starts a new loop iteration, which sees every write made before
  /// this call. Makes a system call only if the thread is asleep.
  void wake();
  /// Like wake(), but if the thread is asleep, sends the consumers' acks on the calling thread.
  void send_or_wake();
  /// Returns the number of the connection's current session, or 0 while it has none.
  std::uint64_t session() const { return session_; }

  // ---- I/O thread

  /// Sets the function that send_or_wake() calls, before the connection starts. It must run no code
  /// of the application, and return false if it leaves work for the I/O thread.
  void set_sender(std::function<bool()> sender) { sender_ = std::move(sender); }
  /// Returns the lock that must be held while the connection runs. It excludes the sender.
  std::unique_lock<std::mutex> lock_connection() { return std::unique_lock(connection_mutex_); }
  void set_session(std::uint64_t session) { session_ = session; }
  Wakeup& wakeup() { return wakeup_; }
  /// Returns the posted commands and clears any pending wake-up. Call it before reading other
  /// shared state, or a change that wake() announced could be missed.
  std::vector<Command> take_commands();
  std::vector<std::shared_ptr<ConsumerCore>> take_dirty();
  /// Returns true if the thread may now wait for wakeup(), after which it must call end_sleep().
  /// Returns false if wake() was called since take_commands().
  bool begin_sleep();
  /// Marks the thread as awake, so that wake() makes no system call.
  void end_sleep() { state_.exchange(State::kNotified); }
  /// Rejects further work. Commands that were already posted remain available to take_commands().
  /// Requires lock_connection().
  void close();

 private:
  enum class State { kWorking, kNotified, kSleeping };

  Wakeup wakeup_;
  std::atomic<State> state_{State::kWorking};
  std::atomic<std::uint64_t> session_{0};
  std::mutex connection_mutex_;  // also protects `sender_`
  std::function<bool()> sender_;
  std::mutex mutex_;
  bool closed_ = false;
  std::vector<Command> commands_;
  std::vector<std::shared_ptr<ConsumerCore>> dirty_;
};

}  // namespace segue::client
