#pragma once

#include <cstdint>
#include <map>
#include <memory>

#include "router/protocols/amqp10/link.h"

namespace segue::router::amqp10 {

struct ManagementPair;

/// The broker's end of an AMQP 1.0 session, which counts as a channel of the connection. Owns the
/// links, and passes the frames on to them. Not thread-safe.
class SessionEndpoint {
 public:
  /// See Channel. `permit` counts towards the user's limit on channels.
  SessionEndpoint(Context& context, std::uint16_t channel, std::uint32_t next_incoming_id,
                  std::uint32_t client_window, std::shared_ptr<const void> permit)
      : context_(context),
        channel_(context, channel, next_incoming_id, client_window),
        permit_(std::move(permit)) {}

  /// Handles any frame except begin. Returns kRetryLater, without any effect, if the frame reuses
  /// the handle of a link that is still closing. An error closes the connection.
  Result<Step> on_frame(const Frame& frame);
  /// Runs a link, if it still exists.
  void run(std::uint32_t handle);
  /// Closes the links without further frames, because the connection ends. See Link::stop().
  void stop(bool in_order);

  /// Returns null if there is no such link.
  Link* find(std::uint32_t handle) const;
  /// Returns true from the client's end frame on. The client may then reuse the channel.
  bool is_released() const { return is_released_; }
  /// Returns true if the session can be destroyed.
  bool is_finished() const { return has_sent_end_ && is_released_; }
  std::uint64_t memory_bytes() const;
  v1::ChannelDescription describe() const;

 private:
  Result<Step> on_attach(const Value& performative);
  std::unique_ptr<Link> make_link(const Attach& attach);
  Status on_flow(Composite& fields);
  Status on_transfer(Composite& fields, std::string_view payload);
  Status on_disposition(Composite& fields);
  /// Returns the link that a frame names. Ends the session and returns null if there is none.
  Link* attached_link(std::uint32_t handle);
  void continue_ending();

  Context& context_;
  Channel channel_;
  const std::shared_ptr<const void> permit_;
  std::map<std::uint32_t, std::unique_ptr<Link>> links_;            // by handle
  std::map<std::uint32_t, std::shared_ptr<ManagementPair>> pairs_;  // by the handles of their links
  bool is_stopped_ = false;
  bool is_released_ = false;
  bool has_sent_end_ = false;
};

}  // namespace segue::router::amqp10
