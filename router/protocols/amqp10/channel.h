#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "router/protocols/amqp10/context.h"
#include "router/wire/delivery_tags.h"

namespace segue::router::amqp10 {

/// The state that a session shares with its links: the numbers of transfers and deliveries, and the
/// client's incoming window (part 2.5.6 of the specification). Not thread-safe.
///
/// The broker's own window never closes, because link credit already limits the publishers.
class Channel {
 public:
  /// The fields of a flow frame that describe a link.
  struct LinkState {
    std::uint32_t handle;
    std::uint32_t delivery_count;
    std::uint32_t credit;
    bool drain = false;
  };
  /// The parts of a message, in order.
  using Payload = std::array<BodyView, 3>;

  /// Answers the client's begin frame, which has the last two arguments.
  Channel(Context& context, std::uint16_t number, std::uint32_t next_incoming_id,
          std::uint32_t client_window);

  std::uint16_t number() const { return number_; }
  /// Makes the session end with `error`, unless it has already failed.
  void fail(Status error) {
    if (!failure) failure = std::move(error);
  }

  /// Takes the session's fields of a flow frame, and continues an unfinished message.
  void on_flow(std::uint32_t client_next_incoming_id, std::uint32_t client_window);
  void on_transfer() { ++next_incoming_id_; }
  void write_flow(const std::optional<LinkState>& link);
  /// Settles the client's deliveries from `first` to `last`. For `error` and `queue`, which
  /// describe a rejection, see append_error().
  void write_outcome(std::uint32_t first, std::uint32_t last, Descriptor outcome,
                     const Status& error = {}, std::string_view queue = {});

  /// Returns true if the client's window allows the start of another message.
  bool is_open() const { return client_window_ > 0; }
  /// Writes a message, whose delivery id is its tag minus 1. Keeps the part that exceeds the
  /// client's window. Requires is_open().
  void write_message(std::uint32_t handle, std::uint64_t tag, bool settled, Payload payload);
  /// Returns true if a part of the link's last message waits for the client's window.
  bool is_sending(std::uint32_t handle) const {
    return rest_ != nullptr && rest_->handle == handle;
  }
  /// Drops that part, because the link is being detached.
  void abandon(std::uint32_t handle) {
    if (is_sending(handle)) rest_.reset();
  }

  /// Leaves out Session::shared_bytes().
  std::uint64_t memory_bytes() const;

  /// The unsettled deliveries to the client.
  DeliveryTags tags;
  /// The links that wait for the client's window.
  LinkQueue awaiting_window;
  std::optional<Status> failure;

 private:
  /// An unfinished message.
  struct Rest {
    std::uint32_t handle = 0;
    std::array<SharedBytes, 3> parts;
    Payload unwritten;  // refers to `parts`
  };

  /// Writes frames while the window allows, and removes their bytes from `payload`. The first one
  /// starts a delivery, unless `tag` is 0. Returns the number of bytes left.
  std::size_t write_frames(std::uint32_t handle, std::uint64_t tag, bool settled, Payload& payload);

  Context& context_;
  const std::uint16_t number_;
  std::uint32_t next_incoming_id_;
  std::uint32_t next_outgoing_id_ = 0;
  std::uint32_t client_window_;  // the transfers that may still be sent
  std::unique_ptr<Rest> rest_;
};

}  // namespace segue::router::amqp10
