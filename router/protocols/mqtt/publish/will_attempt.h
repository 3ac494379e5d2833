#pragma once

#include <cstdint>
#include <functional>
#include <optional>

#include "router/protocols/mqtt/publish/detached_publisher.h"
#include "router/protocols/mqtt/publish/record_reader.h"
#include "router/protocols/mqtt/publish/will.h"

namespace segue::router::mqtt {

/// Makes one attempt to publish a will. An adopted will is first looked up in its session's record.
/// A stored will is removed from the record unless the publish will be retried. Not thread-safe.
class WillAttempt {
 public:
  /// Starts the attempt. Calls `on_work` whenever poll() has work.
  WillAttempt(Services& services, DetachedPublisher::Job job, Will::Storage storage,
              std::function<void()> on_work);

  /// Returns the outcome of the publish once the attempt has ended.
  std::optional<Outcome> poll();

 private:
  enum class Phase : std::uint8_t { kChecking, kPublishing, kReading, kRemoving, kDone };

  void read(Phase phase);
  void publish();
  /// Returns the record in `page` if it still has this will, and otherwise null.
  v1::MqttSessionRecord* find_own(RecordReader::Page& page) const;
  void on_checked(RecordReader::Page& page);
  void remove(RecordReader::Page& page);

  Services& services_;
  DetachedPublisher::Job job_;
  const Will::Storage storage_;
  const std::function<void()> on_work_;
  Phase phase_ = Phase::kDone;
  std::optional<RecordReader> reader_;
  std::optional<DetachedPublisher> publisher_;
  Outcome outcome_;
};

}  // namespace segue::router::mqtt
