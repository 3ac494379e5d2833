#pragma once

#include <cstddef>

#include "common/config/config.h"
#include "common/http/stream.h"

namespace segue::router {

/// Names the implementations of WireProtocol.
enum class WireProtocolId { kAmqp };

/// Serves a client protocol on byte streams that the caller has accepted, by translating between
/// that protocol and the session core. Does no I/O, and is not thread-safe.
class WireProtocol {
 public:
  virtual ~WireProtocol() = default;

  virtual void set_limits(const LimitsConfig& limits) = 0;
  /// Sets the number of file descriptors that connections may use.
  virtual void set_max_connections(std::size_t count) = 0;
  virtual std::size_t connection_count() const = 0;

  virtual void on_event(http::StreamEvent& event) = 0;
  virtual void on_tick() = 0;
  /// Resets the limit on the input that one loop iteration handles.
  virtual void begin_iteration() = 0;
  /// Serves the connections that have work. Returns true if it may have used the session core,
  /// which must then finish the loop iteration again.
  virtual bool end_iteration() = 0;
  /// Returns true if the limit on input has postponed connections to the next loop iteration.
  virtual bool has_pending_work() const = 0;
};

}  // namespace segue::router
