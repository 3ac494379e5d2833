#pragma once

// STOMP's wire format: https://stomp.github.io/stomp-specification-1.2.html#STOMP_Frames

#include <fmt/format.h>

#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/utf8.h"
#include "common/text/parse_integer.h"
#include "router/protocols/stomp/errors.h"
#include "router/wire/buffered_socket.h"

namespace segue::router::stomp {

enum class Version { k10, k11, k12 };
inline constexpr std::string_view kVersionNames[] = {"1.0", "1.1", "1.2"};
inline constexpr std::string_view kAllVersions = "1.0,1.1,1.2";

/// Returns `text` without the spaces around it.
std::string_view trimmed(std::string_view text);

/// Parses the value of the header `name`, ignoring spaces around it. Fails with kBadValue.
template <typename Number>
Result<Number> to_number(std::string_view name, std::string_view value) {
  if (const std::optional<Number> number = parse_integer<Number>(trimmed(value))) return *number;
  return Status(kBadValue, fmt::format("the header '{}' has {}, which is not an integer or is out "
                                       "of range",
                                       name, in_quotes(value)));
}

/// A frame from the client.
struct Frame {
  using Headers = std::vector<std::pair<std::string, std::string>>;

  /// Returns the value of the first header with this name, or null.
  const std::string* find(std::string_view name) const;
  std::string_view text(std::string_view name, std::string_view absent = {}) const;
  /// Returns nullopt unless the header is true or false.
  std::optional<bool> flag(std::string_view name) const;
  template <typename Number>
  Result<Number> number(std::string_view name, Number absent = 0) const {
    const std::string* const value = find(name);
    return value == nullptr ? absent : to_number<Number>(name, *value);
  }

  std::string command;
  Headers headers;  // without their escapes
  BodyView body;    // in the input buffer
};

/// Finds the frames in a client's input. Scans each byte once, however the input is split.
class FrameReader {
 public:
  struct Limits {
    std::size_t head_bytes;  // the command and the headers
    std::size_t body_bytes;
  };
  static constexpr std::size_t kMaxHeaders = 1024;

  /// Returns the next frame, or null if it is incomplete. Skips heartbeats. Returns the same frame
  /// until consume() is called, and its body is valid until the input changes. After an error,
  /// nothing more can be read.
  Result<const Frame*> peek(InputBuffer& input, Version version, const Limits& limits);
  /// Returns the incomplete frame without its body, or null if its headers are incomplete too.
  const Frame* head() const { return body_start_ == 0 ? nullptr : &frame_; }
  std::optional<std::uint64_t> content_length() const { return content_length_; }
  /// Requires that peek() has returned a frame.
  void consume(InputBuffer& input);
  std::size_t memory_bytes() const {
    return body_start_ + frame_.headers.capacity() * sizeof(Frame::Headers::value_type);
  }

 private:
  /// Sets body_start_ once the headers are complete.
  Status read_head(InputBuffer& input, Version version, const Limits& limits);
  Status parse_head(std::string_view head, Version version);

  Frame frame_;
  // Positions in the unread input.
  std::size_t scanned_ = 0;
  std::size_t body_start_ = 0;
  std::optional<std::uint64_t> content_length_;
};

/// Encodes the frames for a client.
class FrameWriter : public OutputBuffer {
 public:
  using Header = std::pair<std::string_view, std::string_view>;

  Version version() const { return version_; }
  void set_version(Version version) { version_ = version; }

  /// Appends a header line. Leaves out a header that the version cannot represent.
  void append_header(std::string& to, std::string_view name, std::string_view value) const;
  /// Writes a frame. `more_headers` is a result of append_header().
  void frame(std::string_view command, std::initializer_list<Header> headers,
             std::string_view more_headers = {}, BodyView body = {});
  void receipt(std::string_view id) { frame("RECEIPT", {{"receipt-id", id}}); }
  void error(const Status& status, std::string_view more_headers = {});
  void heartbeat() {
    if (!muted()) buffer_ += '\n';
  }

 private:
  void append_escaped(std::string& to, std::string_view text) const;

  Version version_ = Version::k10;
};

}  // namespace segue::router::stomp
