#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "common/base/bytes.h"
#include "router/flow/upload_memory.h"
#include "router/wire/session_link.h"
#include "router/wire/wire_protocol.h"

namespace segue::router {

class InputBuffer;

/// Stops reading a connection's socket while its unfinished message has no memory to grow. That
/// message is a PartialMessage, or else one large frame in the InputBuffer. Interleaved messages
/// count as one. Not thread-safe.
class UploadGate {
 public:
  /// The references must outlive this object. Any message may take `min_read_ahead` bytes.
  UploadGate(const WireServices& services, SessionLink& link, std::uint32_t min_read_ahead)
      : services_(services), link_(link), min_read_ahead_(min_read_ahead) {}

  /// Returns true if room() is unlimited, and need not be called.
  bool is_idle(std::uint64_t awaited_bytes) const {
    return (partial_bytes_ | announced_bytes_) == 0 && awaited_bytes <= Upload::kUnreservedBytes &&
           upload_ == nullptr;
  }
  /// Returns how many more bytes the socket may read, or UINT64_MAX if there is no limit. Wakes
  /// the connection when that changes. `session` is null unless the connection is open.
  /// `is_paused` is true if the router makes the connection's input wait.
  std::uint64_t room(const InputBuffer& input, const Session* session, bool is_paused);

 private:
  friend class PartialMessage;

  /// Returns the size of the unfinished message, or Upload::kAnySize if it is not known.
  std::uint64_t expected_bytes(const InputBuffer& input) const;
  /// Ends the upload, so that the next message does not inherit its position in the wait queue.
  void finish();

  const WireServices& services_;
  SessionLink& link_;
  const std::uint32_t min_read_ahead_;
  /// The sums over all PartialMessage objects.
  std::uint64_t partial_bytes_ = 0;
  std::uint64_t partial_capacity_ = 0;
  std::uint64_t announced_bytes_ = 0;
  std::uint64_t consumed_ = 0;  // by the InputBuffer, at the last room()
  std::unique_ptr<Upload> upload_;
};

/// Assembles a message from several frames, within the limit of an UploadGate. Not thread-safe.
class PartialMessage {
 public:
  /// `gate` must outlive this object.
  explicit PartialMessage(UploadGate& gate) : gate_(gate) {}
  ~PartialMessage() { release(); }
  PartialMessage(const PartialMessage&) = delete;
  PartialMessage& operator=(const PartialMessage&) = delete;

  bool empty() const { return bytes_.empty(); }
  std::size_t size() const { return bytes_.size(); }
  std::size_t memory_bytes() const { return empty() ? 0 : bytes_.capacity(); }
  /// Records the size that the client has announced. It holds until take() or the next call.
  void announce(std::uint64_t bytes) {
    gate_.announced_bytes_ += bytes - std::exchange(announced_bytes_, bytes);
  }
  /// `total` is the expected size of the message. See append_towards().
  void append(std::string_view part, std::size_t total);
  /// Returns the message, and leaves this object empty.
  std::string take();

 private:
  std::string release();

  UploadGate& gate_;
  std::string bytes_;
  std::uint64_t announced_bytes_ = 0;
};

}  // namespace segue::router
