#include "router/protocols/amqp10/channel.h"

#include <algorithm>

#include "router/protocols/amqp10/errors.h"

namespace segue::router::amqp10 {

namespace {

// Each grant of link credit renews the window, long before the client can have used it up.
constexpr std::uint32_t kWindow = 1 << 30;
// The most bytes of a transfer frame without its payload.
constexpr std::size_t kTransferOverhead = 32;

}  // namespace

Channel::Channel(Context& context, std::uint16_t number, std::uint32_t next_incoming_id,
                 std::uint32_t client_window)
    : context_(context),
      number_(number),
      next_incoming_id_(next_incoming_id),
      client_window_(client_window) {
  context_.output.frame(number_, Descriptor::kBegin, [&](Encoder& fields) {
    fields.ushort(number_).uint(next_outgoing_id_).uint(kWindow).uint(kWindow).uint(kMaxHandle);
  });
}

void Channel::on_flow(std::uint32_t client_next_incoming_id, std::uint32_t client_window) {
  const std::uint32_t in_transit = next_outgoing_id_ - client_next_incoming_id;
  client_window_ = client_window - std::min(client_window, in_transit);
  if (rest_ == nullptr || write_frames(rest_->handle, 0, false, rest_->unwritten) > 0) return;
  context_.runnable.push(static_cast<LinkId>(number_ << 8 | rest_->handle));
  rest_.reset();
}

std::uint64_t Channel::memory_bytes() const {
  std::uint64_t bytes = tags.memory_bytes();
  if (rest_ == nullptr) return bytes;
  for (const SharedBytes& part : rest_->parts) bytes += part.is_charged() ? 0 : part.size();
  return bytes;
}

void Channel::write_flow(const std::optional<LinkState>& link) {
  context_.output.frame(number_, Descriptor::kFlow, [&](Encoder& fields) {
    fields.uint(next_incoming_id_).uint(kWindow).uint(next_outgoing_id_).uint(kWindow);
    if (!link) return;
    fields.uint(link->handle).uint(link->delivery_count).uint(link->credit);
    fields.null().boolean(link->drain);
  });
}

void Channel::write_outcome(std::uint32_t first, std::uint32_t last, Descriptor outcome,
                            const Status& error, std::string_view queue) {
  context_.output.frame(number_, Descriptor::kDisposition, [&](Encoder& fields) {
    fields.boolean(/*role: receiver*/ true).uint(first).uint(last).boolean(/*settled*/ true);
    fields.described(outcome).list([&] {
      if (!error.is_ok()) append_error(fields, error, queue);
    });
  });
}

void Channel::write_message(std::uint32_t handle, std::uint64_t tag, bool settled,
                            Payload payload) {
  SEGUE_CHECK(is_open() && rest_ == nullptr);
  Payload unwritten = payload;
  if (write_frames(handle, tag, settled, unwritten) == 0) return;
  rest_ = std::make_unique<Rest>();
  rest_->handle = handle;
  for (std::size_t i = 0; i < payload.size(); ++i) {
    // Keep the whole part, because the rest of a large body may be too small to be shared.
    rest_->parts[i] = payload[i].keep();
    rest_->unwritten[i] = BodyView(rest_->parts[i]);
    rest_->unwritten[i].take_prefix(payload[i].size() - unwritten[i].size());
  }
}

std::size_t Channel::write_frames(std::uint32_t handle, std::uint64_t tag, bool settled,
                                  Payload& payload) {
  std::size_t left = payload[0].size() + payload[1].size() + payload[2].size();
  for (; left > 0 && client_window_ > 0; --client_window_, ++next_outgoing_id_, tag = 0) {
    std::size_t room = context_.max_frame_bytes - kTransferOverhead;
    left -= std::min(left, room);
    const auto take = [&room](BodyView& part) {
      const BodyView taken = part.take_prefix(room);
      room -= taken.size();
      return taken;
    };
    const auto write_fields = [&](Encoder& fields) {
      fields.uint(handle);
      if (tag == 0) return void(fields.null().null().null().null().boolean(left > 0));
      char delivery_tag[4];
      store_number(delivery_tag, tag, sizeof delivery_tag);
      fields.uint(static_cast<std::uint32_t>(tag - 1)).binary({delivery_tag, sizeof delivery_tag});
      fields.uint(/*message format*/ 0).boolean(settled).boolean(/*more*/ left > 0);
    };
    context_.output.frame(number_, Descriptor::kTransfer, write_fields,
                          {take(payload[0]), take(payload[1]), take(payload[2])});
  }
  return left;
}

}  // namespace segue::router::amqp10
