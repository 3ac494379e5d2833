#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "segue/v1/client.pb.h"
#include "segue/v1/raw.pb.h"

namespace segue::router {

/// How far a client has read its output.
struct ReadPosition {
  /// About how many bytes have reached the client's machine so far.
  std::uint64_t bytes = 0;
  /// The most of them that it may still have to read before its machine accepts more.
  std::uint64_t buffered_bytes = UINT64_MAX;
};

class Session;

/// Carries one session's output to its client. Each client protocol implements it. Called only on
/// the event loop thread, and must not block or call back into the router.
class SessionOutput {
 public:
  virtual ~SessionOutput() = default;

  /// Called once the client has logged in, before any other output except Close and Heartbeat.
  virtual void on_opened(const Session& session) = 0;
  /// Sends a reply, confirm, return, cancellation, flow control notice or close. `body` is null
  /// unless the frame comes with message bodies. May modify `frame`. Returns false if the client is
  /// gone.
  virtual bool send(v1::RouterFrame& frame, const std::vector<SharedBytes>* body) = 0;
  /// Sends messages to a consumer. The delivery window bounds them. Returns false if the client is
  /// gone.
  virtual bool deliver(v1::RawDeliverFrame& frame, const SharedBytes& bodies) = 0;
  /// Called last. `stopping` is true if the router is shutting down.
  virtual void on_closed(const Session& session, bool stopping) = 0;

  /// Reports that the login waits for the catalog, for at most `limit`.
  virtual void on_login_delayed(Duration /*limit*/) {}
  /// Closes the client's connection, but keeps the session until its publishes are stored. Needed
  /// only by a protocol that sets Session::blockage().
  virtual void end_connection(const Status& /*reason*/) {}
  /// Returns the memory used by output that the client has not read yet, and by any other buffers
  /// of the protocol. Leaves out Session::shared_bytes().
  virtual std::uint64_t unsent_bytes() const { return 0; }
  /// Returns nullopt if no delivery waits for the client, or if the protocol cannot tell. May cost
  /// a system call.
  virtual std::optional<ReadPosition> read_position() const { return std::nullopt; }
  /// Returns true if unsent_bytes() is 0, and will stay 0 until the next Session::wake().
  virtual bool is_idle() const { return false; }
  virtual std::size_t channel_count() const { return 1; }
  /// Fills the channel_details of `session` and sets their number, if the protocol has channels.
  virtual void describe_channels(v1::SessionDescription& /*session*/) const {}
  /// Fills in the state of an MQTT connection.
  virtual void describe_mqtt(v1::MqttConnection& /*connection*/) const {}
  /// Returns how long the client tolerates silence from the router.
  virtual Duration heartbeat() const { return Duration::max(); }
};

}  // namespace segue::router
