#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "common/base/bytes.h"
#include "router/flow/upload_memory.h"
#include "router/wire/session_link.h"

namespace segue::router {

class InputBuffer;

/// Stops reading a connection's socket while its unfinished message has no memory to grow. That
/// message is a PartialMessage, or else one large frame in the InputBuffer. Not thread-safe.
class UploadGate {
 public:
  /// A message of up to this size needs no reservation, because any socket may read as far ahead.
  static constexpr std::uint64_t kUnreservedBytes = 256 << 10;

  /// The references must outlive this object.
  UploadGate(UploadMemory& memory, SessionLink& link) : memory_(memory), link_(link) {}

  /// Returns true if room() is unlimited, and need not be called.
  bool is_idle(std::uint64_t awaited_bytes) const {
    return partial_bytes_ == 0 && awaited_bytes <= kUnreservedBytes && upload_ == nullptr;
  }
  /// Returns how many more bytes the socket may read, or UINT64_MAX if there is no limit. After
  /// returning 0, it wakes the connection when there is memory. `session` is null unless the
  /// connection is open. `is_paused` is true if the router makes the connection's input wait.
  std::uint64_t room(const InputBuffer& input, const Session* session, bool is_paused);

 private:
  friend class PartialMessage;

  /// The state of the buffer into which the next bytes will probably go.
  struct Buffer {
    std::uint64_t size = 0;
    std::uint64_t capacity = 0;
    std::uint64_t total = 0;  // may be too small, if the protocol announces no size
  };

  UploadMemory& memory_;
  SessionLink& link_;
  /// The sums over all PartialMessage objects, of which `latest_` has grown last.
  std::uint64_t partial_bytes_ = 0;
  std::uint64_t partial_capacity_ = 0;
  Buffer latest_;
  std::unique_ptr<Upload> upload_;
};

/// Assembles a message from several frames, within the limit of an UploadGate. Not thread-safe.
class PartialMessage {
 public:
  /// `gate` must outlive this object.
  explicit PartialMessage(UploadGate& gate) : gate_(gate) {}
  ~PartialMessage() { take(); }
  PartialMessage(const PartialMessage&) = delete;
  PartialMessage& operator=(const PartialMessage&) = delete;

  bool empty() const { return bytes_.empty(); }
  std::size_t size() const { return bytes_.size(); }
  std::size_t memory_bytes() const { return empty() ? 0 : bytes_.capacity(); }
  /// `total` is the expected size of the message. See append_towards().
  void append(std::string_view part, std::size_t total);
  /// Returns the message, and leaves this object empty.
  std::string take();

 private:
  UploadGate& gate_;
  std::string bytes_;
};

}  // namespace segue::router
