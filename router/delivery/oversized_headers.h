#pragma once

#include <cstddef>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "common/base/loop_time.h"
#include "common/process/logging.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

/// Logs the deliveries whose headers exceed their client's frame size, and remembers each queue's
/// latest one for its diagnosis. A strict client disconnects without naming the message. Not
/// thread-safe.
class OversizedHeaders {
 public:
  struct Delivery {
    std::string_view vhost;
    std::string_view queue;
    std::string_view routing_key;
    std::string_view message_id;
    std::size_t needed_frame_bytes;
    std::size_t frame_bytes;
  };

  /// The references must outlive this object.
  OversizedHeaders(const LoopTime& time, Logger& log) : time_(time), log_(log) {}

  void add(const Delivery& delivery);
  /// Adds the queue's latest such delivery to `page`, if there is one.
  void describe(const std::string& vhost, const std::string& queue,
                v1::ListConsumersOk& page) const;

 private:
  struct Entry {
    v1::OversizedHeader header;
    TimePoint delivered_at;
    TimePoint next_warning_at;
  };

  const LoopTime& time_;
  Logger& log_;
  std::map<std::pair<std::string, std::string>, Entry> latest_;  // by virtual host and queue
};

}  // namespace segue::router
