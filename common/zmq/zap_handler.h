#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/clock.h"
#include "common/base/random.h"
#include "common/process/logging.h"
#include "common/zmq/zmq_socket.h"

namespace segue {

/// Limits how often one address may complete a handshake without logging in afterwards. Uses a
/// fixed number of token buckets, so addresses with the same hash share one. An IPv6 /64 network
/// counts as one address.
class HandshakeThrottle {
 public:
  static constexpr int kBurst = 2048;
  static constexpr Duration kRefillInterval = std::chrono::milliseconds(50);

  /// Takes one token. Returns false if the address has none left.
  bool take(std::string_view address, TimePoint now);
  /// Puts one token back.
  void refund(std::string_view address) { full_at(address) -= kRefillInterval; }

 private:
  TimePoint& full_at(std::string_view address);

  std::array<TimePoint, 1024> full_at_{};  // the time at which each bucket is full again
};

/// Admits or refuses ZeroMQ handshakes through the ZeroMQ Authentication Protocol
/// (https://rfc.zeromq.org/spec/27/), and assigns each admitted peer a random routing id. A context
/// can have only one handler. Not thread-safe. The constructor's arguments must outlive it.
class ZapHandler {
 public:
  ZapHandler(ZmqContext& context, Poller& poller, Logger& log);
  ~ZapHandler();

  /// Admits only the encrypted peers that have one of `public_keys`, or all if there are none.
  void set_admitted(const std::vector<std::string>& public_keys) {
    admitted_ = {public_keys.begin(), public_keys.end()};
  }
  bool admits(const std::string& public_key) const {
    return admitted_.empty() || admitted_.contains(public_key);
  }
  /// Reads new requests. Call it after every poller wake-up.
  void read_requests(TimePoint now);
  /// Answers the requests that are due. Every message from a peer admitted by this call carries
  /// `user_id` and the peer's public key in ZmqSocket::Origin.
  void answer_requests(TimePoint now, std::uint64_t user_id);
  /// Records that a peer logged in, so that its handshake does not count against its address.
  void on_login(std::string_view address) { throttle_.refund(address); }

  /// Returns true if `routing_id` has the format of the ids that this class assigns.
  static bool is_assigned(std::string_view routing_id);

 private:
  struct Request {
    TimePoint due;
    std::vector<std::string> frames;
  };

  /// Returns the reason to refuse the request, or an empty string to admit it.
  std::string refusal(const Request& request, TimePoint now);
  /// Returns ZMTP metadata that sets a new random routing id.
  std::string routing_id_metadata();

  Poller& poller_;
  Logger& log_;
  ZmqSocket socket_;
  SystemRandom random_;
  HandshakeThrottle throttle_;
  std::set<std::string> admitted_;
  std::deque<Request> requests_;
};

}  // namespace segue
