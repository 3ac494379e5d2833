#pragma once

// A broadcast sends the same body over a link many times. The receiver therefore remembers the
// recent large bodies, and the sender refers to them. See
// docs/decisions/0101-share-large-bodies.md.

#include <cstdint>
#include <deque>
#include <memory>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/memory_account.h"
#include "common/base/status.h"
#include "segue/v1/peer.pb.h"

namespace segue {

/// Returns how many bytes of bodies a process with this `memory_limit` remembers for each link.
std::uint64_t remembered_body_bytes(std::uint64_t memory_limit);

/// The sending end of one direction of a link. Keeps no body alive. Not thread-safe.
class SentBodies {
 public:
  /// `limit` is the receiver's. With 0, every body is sent.
  explicit SentBodies(std::uint64_t limit = 0) : limit_(limit) {}

  /// Sets the body references of `frame`, and returns what `transmit` returns for the bodies that
  /// must be sent. Call it for every frame, because any of them can let the receiver free bodies.
  template <typename Frame, typename Transmit>
  bool send(Frame& frame, const std::vector<SharedBytes>& bodies, TimePoint now,
            const Transmit& transmit) {
    if (!needs_references(bodies)) return transmit(bodies);
    const bool is_sent = transmit(omit_repeats(bodies, now, *frame.mutable_body_references()));
    frame.clear_body_references();  // the caller may use the frame again
    return is_sent;
  }

 private:
  struct Body {
    std::weak_ptr<const SharedBytes::Buffer> buffer;  // once it is freed, its address may be reused
    const char* data = nullptr;
    std::size_t size = 0;
    TimePoint sent_at;
    std::uint64_t frame_bytes = 0;  // set for a frame's last body, which keeps the frame longest
  };

  bool needs_references(const std::vector<SharedBytes>& bodies) const;
  std::vector<SharedBytes> omit_repeats(const std::vector<SharedBytes>& bodies, TimePoint now,
                                        v1::BodyReferences& references);

  std::uint64_t limit_;
  std::deque<Body> bodies_;
  std::uint64_t bytes_ = 0;
};

/// The receiving end of one direction of a link. Not thread-safe.
class ReceivedBodies {
 public:
  /// If `account` is set, it counts the remembered bodies, and must outlive the last restore().
  explicit ReceivedBodies(std::uint64_t limit = 0, MemoryAccount* account = nullptr)
      : limit_(limit), account_(account) {}

  /// Inserts the omitted bodies into `bodies`. Returns FRAME_ERROR if the references are invalid or
  /// exceed the limit. The link must then be closed.
  Status restore(const v1::BodyReferences& references, SharedBytes& bodies);

 private:
  struct Body {
    SharedBytes bytes;
    std::uint64_t frame_bytes = 0;
  };

  std::uint64_t limit_;
  MemoryAccount* account_;
  std::deque<Body> bodies_;
  std::uint64_t bytes_ = 0;
};

}  // namespace segue
