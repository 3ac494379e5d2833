#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "router/protocols/mqtt/courier.h"

namespace segue::router::mqtt {

/// The message that is published if a connection ends without a normal DISCONNECT.
struct Will {
  Will(const Publish& message, const std::string& exchange);

  /// Returns the approximate memory that the will takes until it is published.
  std::uint64_t memory_bytes() const;

  std::string topic;
  std::string header;  // a serialized MessageHeader whose expires_ms counts from 0
  std::string payload;
  std::uint32_t delay_seconds;
};

/// Publishes the wills of the connections that have ended, each after its delay and with the rights
/// that its user has at that time. They are kept only in memory. Not thread-safe.
class Wills {
 public:
  explicit Wills(Services& services) : services_(services) {}

  void add(const Client& client, Will will);
  /// Cancels the delayed will of a session that is resumed, or publishes it if the session has
  /// ended.
  void on_claim(const v1::ClientIdClaim& claim);
  void on_tick();
  /// Returns true if it may have used the session core.
  bool end_iteration();
  bool empty() const { return bytes_ == 0; }

 private:
  using Key = std::pair<std::string, std::string>;  // the virtual host and the client id
  struct Pending {
    Client client;
    Will will;
    TimePoint due_at;
  };
  struct Running {
    std::unique_ptr<Courier> courier;
    Key key;
    std::uint64_t bytes;
  };

  /// Removes a delayed will, and returns it.
  Pending take_delayed(const Key& key);
  void release(const std::string& vhost, std::uint64_t bytes);
  void start(Pending pending);
  void report_failure(const Key& key, const std::string& reason);

  Services& services_;
  std::map<Key, Pending> delayed_;
  std::set<std::pair<TimePoint, Key>> timers_;
  std::deque<Pending> due_;
  std::map<std::uint64_t, Running> running_;
  std::vector<std::uint64_t> woken_;
  std::uint64_t last_number_ = 0;
  std::uint64_t bytes_ = 0;  // of all wills
  std::map<std::string, std::uint64_t> bytes_by_vhost_;
  TimePoint next_warning_at_{};
};

}  // namespace segue::router::mqtt
