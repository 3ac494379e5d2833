#pragma once

#include <cstdint>
#include <deque>
#include <functional>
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
  std::uint8_t qos;
  bool retain;
};

/// Publishes the wills of the connections that have ended, each after its delay and with the rights
/// that its user has at that time. A token's rights last for the will, because the token's expiry
/// may be what ends the connection. Wills are kept only in memory. Not thread-safe.
class Wills {
 public:
  /// Calls `on_finished` when a will that was due has been published or dropped.
  Wills(Services& services, std::function<void(const Client&)> on_finished)
      : services_(services), on_finished_(std::move(on_finished)) {}

  void add(const Client& client, Will will);
  /// Cancels the delayed will of a session that is resumed, or publishes it if the session has
  /// ended.
  void on_claim(const v1::ClientIdClaim& claim);
  /// Returns true if a will with the claim's client id is due, but has not been published.
  bool is_publishing(const v1::ClientIdClaim& claim) const {
    return !unfinished_.empty() && unfinished_.contains({claim.vhost(), claim.client_id()});
  }
  /// Drops the waiting wills of the virtual hosts that are deleted or being deleted.
  void on_vhost_closed();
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
    std::uint64_t bytes;
    bool was_delayed;
  };

  /// Removes a delayed will, and returns it.
  Pending take_delayed(const Key& key);
  void release(const std::string& vhost, std::uint64_t bytes);
  void make_due(Pending pending);
  void start(Pending pending);
  /// Ends a will that was passed to make_due().
  void finish(const Client& client, std::uint64_t bytes);
  void report_failure(const Client& client, const std::string& reason);

  Services& services_;
  const std::function<void(const Client&)> on_finished_;
  std::map<Key, Pending> delayed_;
  std::set<std::pair<TimePoint, Key>> timers_;
  std::deque<Pending> due_;
  std::map<std::uint64_t, Running> running_;
  std::multiset<Key> unfinished_;  // of the wills in `due_` and `running_`
  std::vector<std::uint64_t> woken_;
  std::uint64_t last_number_ = 0;
  std::uint64_t bytes_ = 0;  // of all wills
  std::map<std::string, std::uint64_t> bytes_by_vhost_;
  TimePoint next_warning_at_{};
};

}  // namespace segue::router::mqtt
