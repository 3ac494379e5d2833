#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "router/protocols/mqtt/session/context.h"

namespace segue::router::mqtt {

/// Returns the identity with which the router reads and changes records on its own behalf.
Principal record_keeper();

/// Reads session records in a session of its own, so it needs no client. Not thread-safe.
class RecordReader final : private SessionLink::Owner {
 public:
  struct Page {
    std::vector<v1::MqttSessionRecord> records;
    /// The cursor of the next page, if there is one.
    std::optional<std::string> after_key;
    Outcome outcome;
  };

  /// Starts to read the keys that `keys` selects. Calls `on_work` whenever poll() has work.
  RecordReader(Services& services, const std::string& vhost, v1::Browse keys,
               std::function<void()> on_work);

  /// Handles the session's events. Returns the result once the read has ended.
  std::optional<Page>& poll();

 private:
  void wake() override { on_work_(); }
  std::uint64_t memory_bytes() const override { return 0; }
  void on_reply(const v1::Reply& reply, const SharedBytes& bodies);

  const std::function<void()> on_work_;
  SessionLink link_;
  std::optional<Page> page_;
};

}  // namespace segue::router::mqtt
