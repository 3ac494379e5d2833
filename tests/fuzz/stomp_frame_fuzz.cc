// Fuzzes the STOMP codec. The frames must not depend on how the input is split, and their headers
// and bodies must survive being written and read again.
//
// The input is a sequence of frames in each version, and also serialized Properties.
#include "common/base/check.h"
#include "router/protocols/stomp/destinations.h"
#include "router/protocols/stomp/messages.h"

namespace {

namespace stomp = segue::router::stomp;
using stomp::Version;

struct ReadableFrameWriter : stomp::FrameWriter {
  explicit ReadableFrameWriter(Version version) { set_version(version); }
  const std::string& bytes() const { return buffer_; }
};

struct OwnedFrame {
  std::string command;
  stomp::Frame::Headers headers;
  std::string body;

  bool operator==(const OwnedFrame&) const = default;
};

/// Returns the frames before the first error, when `data` arrives in pieces of `step` bytes.
std::vector<OwnedFrame> read_frames(std::string_view data, Version version, std::size_t step,
                                    stomp::FrameReader::Limits limits) {
  std::vector<OwnedFrame> frames;
  segue::router::InputBuffer input;
  stomp::FrameReader reader;
  for (std::size_t at = 0;;) {
    const auto frame = reader.peek(input, version, limits);
    if (!frame || (*frame == nullptr && at >= data.size())) return frames;
    if (*frame != nullptr) {
      frames.push_back({(*frame)->command, (*frame)->headers, std::string((*frame)->body.view())});
      reader.consume(input);
    } else {
      input.compact();
      input.add(data.substr(std::exchange(at, at + step), step));
    }
  }
}

/// Writes a frame with these header lines, and returns what a client reads.
OwnedFrame round_trip(std::string_view lines, std::string_view body, Version version) {
  ReadableFrameWriter writer(version);
  writer.frame("SEND", {}, lines, body);
  const auto frames =
      read_frames(writer.bytes(), version, writer.bytes().size(), {1 << 24, 1 << 24});
  SEGUE_CHECK(frames.size() == 1 && frames[0].body == body);
  if (body.empty()) return frames[0];
  return {"SEND", {frames[0].headers.begin(), frames[0].headers.end() - 1}, std::string(body)};
}

/// No property may end the headers early, or forge the length of the body.
void check_properties(const segue::v1::Properties& properties, Version version) {
  if (properties.headers().size() > stomp::FrameReader::kMaxHeaders / 2) return;
  std::string lines;
  stomp::append_properties(lines, properties, ReadableFrameWriter(version));
  round_trip(lines, {"a\0\n\nb", 5}, version);
}

void check_frame(OwnedFrame owned, Version version) {
  const stomp::Frame frame{owned.command, owned.headers, owned.body};
  if (const auto destination = stomp::destination_of(frame)) {
    SEGUE_CHECK(segue::is_utf8(destination->exchange) && segue::is_utf8(destination->key));
    // A node could not parse a request with invalid text, and would reset its link.
    if (const auto declare = stomp::declare_request(frame, *destination))
      SEGUE_CHECK(segue::v1::Request().ParseFromString(declare->SerializeAsString()));
  }
  if (segue::v1::Properties properties; stomp::read_properties(frame, properties).is_ok()) {
    SEGUE_CHECK(segue::v1::Properties().ParseFromString(properties.SerializeAsString()));
    check_properties(properties, version);
  }
  std::erase_if(owned.headers, [](const auto& header) { return header.first == "content-length"; });
  std::string lines;
  for (const auto& [name, value] : owned.headers)
    ReadableFrameWriter(Version::k12).append_header(lines, name, value);
  SEGUE_CHECK(round_trip(lines, owned.body, Version::k12).headers == owned.headers);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* bytes, std::size_t size) {
  const std::string data(reinterpret_cast<const char*>(bytes), size);
  constexpr stomp::FrameReader::Limits kLimits{512, 256};
  for (const Version version : {Version::k10, Version::k12}) {
    const std::vector<OwnedFrame> frames = read_frames(data, version, size + 1, kLimits);
    SEGUE_CHECK(read_frames(data, version, 1 + size % 7, kLimits) == frames);
    for (const OwnedFrame& frame : frames) check_frame(frame, version);
    if (segue::v1::Properties properties; size < 1 << 16 && properties.ParseFromString(data))
      check_properties(properties, version);
  }
  return 0;
}
