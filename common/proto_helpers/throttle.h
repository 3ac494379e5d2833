#pragma once

// Builds and formats the reason why a publisher is slowed down or blocked.

#include <string>

#include "common/base/utf8.h"
#include "common/text/enum_text.h"
#include "segue/v1/shared.pb.h"

namespace segue {

inline v1::Throttle make_throttle(v1::ThrottleReason reason, const std::string& node = {}) {
  v1::Throttle throttle;
  throttle.set_reason(reason);
  throttle.set_node(node);
  return throttle;
}

/// Returns the reason that corresponds to a node's memory or disk alarm.
inline v1::ThrottleReason alarm_reason(v1::AlarmKind alarm) {
  return alarm == v1::ALARM_DISK ? v1::THROTTLE_DISK_ALARM : v1::THROTTLE_MEMORY_ALARM;
}

/// Returns the name that users see, such as "disk_alarm".
inline std::string throttle_name(v1::ThrottleReason reason) {
  return enum_text(v1::ThrottleReason_Name(reason));
}

/// Returns a text such as "disk_alarm on n1" or "backlog of 'jobs' on n1".
inline std::string throttle_summary(const v1::Throttle& throttle) {
  std::string text = throttle_name(throttle.reason());
  if (!throttle.queue().empty()) text += " of " + in_quotes(throttle.queue());
  return throttle.node().empty() ? text : text + " on " + throttle.node();
}

/// Returns true if publishes cannot be stored at present, and are not only slowed down.
inline bool is_blocking(const v1::Throttle& throttle) {
  return throttle.reason() >= v1::THROTTLE_SHARD_UNAVAILABLE;
}

/// Returns RabbitMQ's name for the state of a connection with this throttle.
inline const char* connection_state(const v1::Throttle& throttle) {
  if (throttle.reason() == v1::THROTTLE_NONE) return "running";
  return is_blocking(throttle) ? "blocked" : "flow";
}

}  // namespace segue
