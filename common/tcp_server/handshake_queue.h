#pragma once

// Include this file only in common/tcp_server and common/http_server, because Asio compiles slowly.

#include <algorithm>
#include <boost/asio/io_context.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/thread_pool.hpp>
#include <chrono>
#include <list>
#include <map>
#include <memory>
#include <optional>

#include "common/tcp_server/client_socket.h"

namespace segue::tcp {

/// Runs a limited number of TLS handshakes at a time, which bounds their memory. The cryptography
/// runs on a thread of its own, so that it does not delay established connections. Used only on the
/// server's thread.
///
/// A small device may need many seconds for its part. A handshake therefore loses its place only to
/// an address that has far fewer, or if its client has not even finished its first message.
class HandshakeQueue {
 public:
  /// Receives nullopt after a success. Otherwise receives the reason, which is empty if the client
  /// has simply disconnected.
  using Done = std::function<void(const std::optional<std::string>& failure)>;

  HandshakeQueue(boost::asio::io_context& io, std::shared_ptr<const CurrentCertificate> certificate)
      : io_(io), timer_(io), certificate_(std::move(certificate)) {}

  void set_memory_limit(std::size_t bytes) {
    max_running_ = std::max<std::size_t>(1, bytes / SocketIo::kHandshakeMemory);
  }

  /// Calls `started` when the handshake gets its turn. That and `done` are callbacks of `socket`.
  /// The caller limits the number of sockets and their time.
  void add(ClientSocket& socket, ClientCertificate wanted, std::function<void()> started,
           Done done) {
    socket.await_input([this, &socket, wanted, begin = std::move(started), end = std::move(done)] {
      waiting_.push_front({&socket, host_network(socket.address().text()), wanted, begin, end});
      if (steps_ < kMaxQueuedSteps && running_.size() < max_running_) admit();
    });
  }

 private:
  using Clock = std::chrono::steady_clock;
  using Next = SocketIo::Next;

  // No handshake loses its place before its client has had this long.
  static constexpr std::chrono::seconds kGracePeriod{2};
  static constexpr std::chrono::milliseconds kCheckInterval{50};
  // A handshake starts only when the thread can soon serve it, so that those under way finish
  // first.
  static constexpr std::size_t kMaxQueuedSteps = 8;

  struct Handshake {
    ClientSocket* socket;
    std::string address;  // see host_network()
    ClientCertificate wanted;
    std::function<void()> started;
    Done done;
    Clock::time_point overdue_at = Clock::time_point::max();
  };
  using Position = std::list<Handshake>::iterator;

  void admit() {
    waiting_.remove_if([](const Handshake& handshake) { return !handshake.socket->is_open(); });
    for (auto next = running_.begin(); next != running_.end();) {
      const auto handshake = next++;
      if (!handshake->socket->is_on_handshake_thread_ && !handshake->socket->is_open())
        remove(handshake);
    }
    while (!waiting_.empty() && steps_ < kMaxQueuedSteps) {
      // Prefer the address with the fewest handshakes, and then the newest connection. A new client
      // then does not wait behind a flood.
      const auto first = std::ranges::min_element(
          waiting_, {}, [this](const Handshake& handshake) { return running_beside(handshake); });
      if (running_.size() >= max_running_ && !make_room_for(*first)) break;
      first->started();
      running_.splice(running_.end(), waiting_, first);
      ++running_by_address_[first->address];
      first->socket->io_->start_tls(certificate_->get(), first->wanted);
      step(first);
    }
    if (running_.empty() || std::exchange(timer_is_set_, true)) return;
    timer_.expires_after(kCheckInterval);
    timer_.async_wait([this](boost::system::error_code) {
      timer_is_set_ = false;
      admit();
    });
  }

  /// Returns the number of running handshakes with the same address.
  int running_beside(const Handshake& handshake) const {
    const auto found = running_by_address_.find(handshake.address);
    return found == running_by_address_.end() ? 0 : found->second;
  }

  bool make_room_for(const Handshake& waiting) {
    const int own = running_beside(waiting);
    const auto is_replaceable = [&, now = Clock::now()](const Handshake& handshake) {
      if (handshake.socket->is_on_handshake_thread_ || now < handshake.overdue_at) return false;
      // The factor keeps addresses with about equal shares from displacing each other.
      return !handshake.socket->io_->has_answered() || running_beside(handshake) > 2 * own + 1;
    };
    // The newest has the least progress to lose.
    const auto stalled = std::find_if(running_.rbegin(), running_.rend(), is_replaceable);
    if (stalled == running_.rend()) return false;
    finish(std::prev(stalled.base()), "the client stalled while other handshakes were waiting");
    return true;
  }

  void step(Position handshake) {
    if (!worker_) worker_.emplace(1);
    handshake->socket->is_on_handshake_thread_ = true;
    ++steps_;
    boost::asio::post(*worker_, [this, handshake, &io = *handshake->socket->io_] {
      std::string failure;
      const Next next = io.handshake(failure);
      boost::asio::post(io_, [=, this] { on_step(handshake, next, failure); });
    });
  }

  void on_step(Position handshake, Next next, const std::string& failure) {
    ClientSocket& socket = *handshake->socket;
    socket.is_on_handshake_thread_ = false;
    --steps_;
    if (socket.is_open() && (next == Next::kReadable || next == Next::kWritable)) {
      handshake->overdue_at = std::min(handshake->overdue_at, Clock::now() + kGracePeriod);
      // A handshake is removed only after its socket has closed, which drops this callback.
      socket.when(next, [this, handshake, owner = handshake->done] { step(handshake); });
    } else {
      socket.before_read_ = Next::kNothing;
      finish(handshake, next == Next::kNothing ? std::nullopt : std::optional(failure));
    }
    admit();
  }

  void finish(Position handshake, const std::optional<std::string>& failure) {
    ClientSocket& socket = *handshake->socket;
    if (socket.is_open()) handshake->done(failure);
    if (failure || !socket.is_open()) socket.close();
    remove(handshake);
  }

  void remove(Position handshake) {
    const auto count = running_by_address_.find(handshake->address);
    if (--count->second == 0) running_by_address_.erase(count);
    running_.erase(handshake);
  }

  boost::asio::io_context& io_;
  boost::asio::steady_timer timer_;
  bool timer_is_set_ = false;
  const std::shared_ptr<const CurrentCertificate> certificate_;
  std::size_t max_running_ = 1;
  std::size_t steps_ = 0;         // posted to the thread, and not finished
  std::list<Handshake> waiting_;  // newest first; these have no TLS state yet
  std::list<Handshake> running_;  // oldest first
  std::map<std::string, int> running_by_address_;
  std::optional<boost::asio::thread_pool> worker_;  // last, so that it stops first
};

}  // namespace segue::tcp
