#include "common/zmq/link_bodies.h"

#include <algorithm>
#include <chrono>
#include <string>
#include <utility>

namespace segue {
namespace {

// The copies of a broadcast leave together, so an older body would only take memory.
constexpr Duration kRememberFor = std::chrono::seconds(1);
constexpr std::uint64_t kMaxRestoredBytes = 2ULL << 30U;

Status invalid_references(const std::string& problem) {
  return {Code::kFrameError, "the body references of a frame " + problem};
}

SharedBytes concatenate(const std::vector<SharedBytes>& parts, std::size_t size) {
  if (parts.size() == 1) return parts.front();
  std::string joined;
  joined.reserve(size);
  for (const SharedBytes& part : parts) joined += part.view();
  return SharedBytes::from(std::move(joined));
}

}  // namespace

std::uint64_t remembered_body_bytes(std::uint64_t memory_limit) {
  constexpr std::uint64_t kShare = 128;
  // A sender searches all remembered bodies, and this allows for 256 of them.
  constexpr std::uint64_t kMaxBytes = 16ULL << 20U;
  return std::min(memory_limit / kShare, kMaxBytes);
}

bool SentBodies::needs_references(const std::vector<SharedBytes>& bodies) const {
  return limit_ > 0 &&
         (!bodies_.empty() || std::ranges::any_of(bodies, &SharedBytes::is_worth_sharing));
}

std::vector<SharedBytes> SentBodies::omit_repeats(const std::vector<SharedBytes>& bodies,
                                                  TimePoint now, v1::BodyReferences& references) {
  const std::size_t known_before = bodies_.size();
  std::vector<SharedBytes> sent;
  std::uint64_t sent_bytes = 0;
  for (const SharedBytes& body : bodies) {
    if (body.is_worth_sharing()) {
      v1::BodyReferences::Body& reference = *references.add_bodies();
      reference.set_offset(sent_bytes);
      const auto known = std::ranges::find_if(bodies_, [&](const Body& earlier) {
        return earlier.data == body.data() && earlier.size == body.size() &&
               !earlier.buffer.expired();
      });
      if (known != bodies_.end()) {
        reference.set_repeats(static_cast<std::uint32_t>(known - bodies_.begin()));
        continue;
      }
      reference.set_new_bytes(body.size());
      bodies_.push_back({body.uncharged().owner(), body.data(), body.size(), now});
    }
    sent.push_back(body);
    sent_bytes += body.size();
  }
  if (bodies_.size() > known_before) {
    bodies_.back().frame_bytes = sent_bytes;
    bytes_ += sent_bytes;
  }
  while (!bodies_.empty() && (bytes_ > limit_ || bodies_.front().buffer.expired() ||
                              now >= bodies_.front().sent_at + kRememberFor)) {
    bytes_ -= bodies_.front().frame_bytes;
    bodies_.pop_front();
    references.set_forgets(references.forgets() + 1);
  }
  return sent;
}

Status ReceivedBodies::restore(const v1::BodyReferences& references, SharedBytes& bodies) {
  const std::size_t known_before = bodies_.size();
  std::vector<SharedBytes> parts;
  std::uint64_t copied = 0;  // the bytes of the frame that are in `parts`
  std::uint64_t total = bodies.size();
  const auto copy_until = [&](std::uint64_t end) {
    if (end > copied) parts.push_back(bodies.slice(copied, end - copied));
    copied = end;
  };
  for (const v1::BodyReferences::Body& body : references.bodies()) {
    if (body.offset() < copied || body.offset() > bodies.size() ||
        body.new_bytes() > bodies.size() - body.offset()) {
      return invalid_references("are out of order or outside the frame");
    }
    if (body.new_bytes() > 0) {
      const SharedBytes added = bodies.slice(body.offset(), body.new_bytes());
      bodies_.push_back({account_ != nullptr ? account_->charge(added) : added});
      continue;
    }
    if (body.repeats() >= bodies_.size()) return invalid_references("name an unknown body");
    copy_until(body.offset());
    parts.push_back(bodies_[body.repeats()].bytes);
    total += parts.back().size();
  }
  if (bodies_.size() > known_before) {
    bodies_.back().frame_bytes = bodies.size();
    bytes_ += bodies.size();
  }
  for (std::uint32_t i = 0; i < references.forgets() && !bodies_.empty(); ++i) {
    bytes_ -= bodies_.front().frame_bytes;
    bodies_.pop_front();
  }
  if (bytes_ > limit_ || total > kMaxRestoredBytes)
    return invalid_references("need too much memory");
  if (parts.empty()) return {};
  copy_until(bodies.size());
  bodies = concatenate(parts, total);
  return {};
}

}  // namespace segue
