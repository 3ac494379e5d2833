#include "router/protocols/stomp/frames.h"

#include <algorithm>

namespace segue::router::stomp {

namespace {

// The characters that a header escapes, and the letter that follows the backslash for each.
constexpr std::string_view kSpecialCharacters = "\n\r:\\";
constexpr std::string_view kEscapeLetters = "nrc\\";

/// Returns nullopt if `text` has an undefined escape.
std::optional<std::string> unescaped(std::string_view text) {
  std::string result;
  for (std::size_t at = text.find('\\'); at != text.npos; at = text.find('\\')) {
    const std::size_t index = at + 1 < text.size() ? kEscapeLetters.find(text[at + 1]) : text.npos;
    if (index == text.npos) return std::nullopt;
    result.append(text.substr(0, at)) += kSpecialCharacters[index];
    text.remove_prefix(at + 2);
  }
  result += text;
  return result;
}

/// Removes the first line from `text`, and returns it without its line end.
std::string_view take_line(std::string_view& text) {
  std::string_view line = text.substr(0, text.find('\n'));
  text.remove_prefix(std::min(text.size(), line.size() + 1));
  if (line.ends_with('\r')) line.remove_suffix(1);
  return line;
}

}  // namespace

std::string_view trimmed(std::string_view text) {
  while (text.starts_with(' ')) text.remove_prefix(1);
  while (text.ends_with(' ')) text.remove_suffix(1);
  return text;
}

const std::string* Frame::find(std::string_view name) const {
  const auto found = std::ranges::find(headers, name, &Headers::value_type::first);
  return found == headers.end() ? nullptr : &found->second;
}

std::string_view Frame::text(std::string_view name, std::string_view absent) const {
  const std::string* const value = find(name);
  return value == nullptr ? absent : *value;
}

std::optional<bool> Frame::flag(std::string_view name) const {
  const std::string_view value = text(name);
  if (value == "true" || value == "True") return true;
  if (value == "false" || value == "False") return false;
  return std::nullopt;
}

// ---- reading

Result<const Frame*> FrameReader::peek(InputBuffer& input, Version version, const Limits& limits) {
  if (body_start_ == 0) SEGUE_RETURN_IF_ERROR(read_head(input, version, limits));
  if (body_start_ == 0) return nullptr;
  const std::string_view unread = input.unread();
  if (!content_length_) scanned_ = std::min(unread.find('\0', scanned_), unread.size());
  const std::uint64_t body_bytes = content_length_.value_or(scanned_ - body_start_);
  if (body_bytes > limits.body_bytes) {
    return Status(Code::kPreconditionFailed,
                  fmt::format("message size {} is larger than configured max size {}", body_bytes,
                              limits.body_bytes));
  }
  scanned_ = body_start_ + body_bytes;
  if (scanned_ >= unread.size()) {
    // Doubling lets a body of unknown length arrive in few steps.
    input.peek(
        1 + (content_length_ ? scanned_ : std::min(2 * scanned_, body_start_ + limits.body_bytes)));
    if (!content_length_) input.set_open_ended();
    return nullptr;
  }
  if (unread[scanned_] != '\0')
    return Status(Code::kFrameError, "no NUL byte follows the body; check its content-length");
  frame_.body = input.body(unread.substr(body_start_, body_bytes));
  return &frame_;
}

void FrameReader::consume(InputBuffer& input) {
  input.consume(scanned_ + 1);
  *this = {};
}

Status FrameReader::read_head(InputBuffer& input, Version version, const Limits& limits) {
  std::string_view unread = input.unread();
  const std::string_view padding("\n\r\0", 3);
  input.consume(std::min(unread.find_first_not_of(padding), unread.size()));
  unread = input.unread().substr(0, limits.head_bytes);
  for (; scanned_ < unread.size(); ++scanned_) {
    if (unread[scanned_] == '\0') {
      return Status(Code::kFrameError,
                    "a NUL byte precedes the empty line that must end a STOMP frame's headers");
    }
    if (unread[scanned_] != '\n') continue;
    const std::string_view head = unread.substr(0, scanned_);
    if (!head.ends_with('\n') && !head.ends_with("\n\r")) continue;
    body_start_ = ++scanned_;
    return parse_head(head, version);
  }
  if (scanned_ == limits.head_bytes) {
    return Status(Code::kFrameError, fmt::format("the headers exceed {} bytes; send fewer or "
                                                 "shorter ones",
                                                 limits.head_bytes));
  }
  input.peek(std::min(2 * scanned_, limits.head_bytes));
  return {};
}

Status FrameReader::parse_head(std::string_view head, Version version) {
  // No command is this long. The string keeps its memory for as long as the connection lasts.
  frame_.command = take_line(head).substr(0, 80);
  const bool is_connect = frame_.command == "CONNECT" || frame_.command == "STOMP";
  const auto decode = [&](std::string_view text) -> std::optional<std::string> {
    // The specification has no escapes in CONNECT, but RabbitMQ does, and some clients rely on it.
    if (is_connect) return unescaped(text).value_or(std::string(text));
    return version == Version::k10 ? std::string(text) : unescaped(text);
  };
  for (std::string_view line = take_line(head); !line.empty(); line = take_line(head)) {
    if (frame_.headers.size() == kMaxHeaders)
      return Status(Code::kFrameError, fmt::format("a frame has over {} headers", kMaxHeaders));
    const std::size_t colon = line.find(':');
    // The line is not shown, because it may contain a password.
    if (colon == line.npos) return Status(Code::kFrameError, "a header line has no colon");
    std::optional<std::string> name = decode(line.substr(0, colon));
    std::optional<std::string> value = decode(line.substr(colon + 1));
    if (!name || !value) {
      return Status(Code::kFrameError,
                    fmt::format("the header {} has an undefined escape; double its backslashes",
                                in_quotes(line.substr(0, colon))));
    }
    frame_.headers.emplace_back(*std::move(name), *std::move(value));
  }
  if (is_connect ? frame_.find("accept-version") == nullptr : version == Version::k10) {
    // The examples of STOMP 1.0 have a space after the colon.
    for (auto& [name, value] : frame_.headers) value.erase(0, value.find_first_not_of(' '));
  }
  // Some clients copy a message's content-length into their ACK, which has no body.
  if (frame_.command != "SEND" || frame_.find("content-length") == nullptr) return {};
  const Result<std::uint64_t> length = frame_.number<std::uint64_t>("content-length");
  if (!length) return Status(Code::kFrameError, length.status().message());
  content_length_ = *length;
  return {};
}

// ---- writing

void FrameWriter::append_escaped(std::string& to, std::string_view text) const {
  for (const char character : text) {
    // STOMP 1.0 has no escapes, but a line end would let a publisher forge headers.
    if (character == '\n' || character == '\r' ||
        (version_ != Version::k10 && (character == ':' || character == '\\'))) {
      (to += '\\') += kEscapeLetters[kSpecialCharacters.find(character)];
    } else {
      to += character;
    }
  }
}

void FrameWriter::append_header(std::string& to, std::string_view name,
                                std::string_view value) const {
  if (name.find('\0') != name.npos || value.find('\0') != value.npos ||
      (version_ == Version::k10 && name.find(':') != name.npos)) {
    return;
  }
  append_escaped(to, name);
  append_escaped(to += ':', value);
  to += '\n';
}

void FrameWriter::frame(std::string_view command, std::initializer_list<Header> headers,
                        std::string_view more_headers, BodyView body) {
  if (muted()) return;
  buffer_.append(command) += '\n';
  for (const auto& [name, value] : headers) append_header(buffer_, name, value);
  buffer_ += more_headers;
  if (!body.empty()) append_header(buffer_, "content-length", std::to_string(body.size()));
  buffer_ += '\n';
  append_body(body);
  // As in RabbitMQ, a line feed follows each frame. On a WebSocket, it also ends the message.
  buffer_.append("\0\n", 2);
}

void FrameWriter::error(const Status& status, std::string_view more_headers) {
  const auto [message, body] = text_of(status);
  frame("ERROR", {{"message", message}, {"content-type", "text/plain"}, {"version", kAllVersions}},
        more_headers, body);
}

}  // namespace segue::router::stomp
