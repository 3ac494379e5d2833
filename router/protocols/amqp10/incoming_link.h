#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "router/protocols/amqp10/link.h"

namespace segue::router::amqp10 {

/// A link on which the client sends. Grants credit, and assembles messages from their frames.
class IncomingLink : public Link {
 public:
  /// A delivery from the client.
  struct Delivery {
    std::uint32_t id;
    bool is_settled;
  };

  IncomingLink(Context& context, Channel& channel, const Attach& attach)
      : Link(context, channel, attach),
        delivery_count_(attach.delivery_count),
        partial_(context.socket.uploads()) {}

  void on_flow(const LinkFlow& flow) final;
  Status on_transfer(Composite& fields, std::string_view payload) final;
  void on_transfer_start(Composite& fields, std::string_view start, std::size_t frame_bytes) final;
  std::uint64_t memory_bytes() const override {
    return Link::memory_bytes() + partial_.memory_bytes();
  }

 protected:
  /// Tops up the credit to `limit` minus the `unfinished` deliveries, once half of it is free.
  void grant_credit(std::uint32_t limit, std::size_t unfinished);
  /// Called with the start of an incomplete pre-settled message. `bytes` is 0 if its size is not
  /// known.
  virtual void on_first_part(std::string_view /*part*/, std::size_t /*bytes*/) {}
  /// Takes a complete message. An error detaches the link.
  virtual Status on_message(Delivery delivery, BodyView message) = 0;

 private:
  Status begin_delivery(Composite& fields);

  std::uint32_t delivery_count_;
  std::uint32_t credit_ = 0;
  /// The delivery whose last frame has not arrived, with its earlier frames.
  std::optional<Delivery> current_;
  PartialMessage partial_;
  std::size_t expected_bytes_ = 0;  // a guess from the previous message with several frames
  std::uint64_t frames_ = 0;
};

}  // namespace segue::router::amqp10
