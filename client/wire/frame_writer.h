#pragma once

#include <cstdint>
#include <string>

#include "client/wire/publish_batch.h"

namespace segue::client {

/// Serializes a ClientFrame that publishes the message range `run` of `batch`. Encoded by hand, so
/// that the already serialized message headers can be copied in directly.
std::string write_publish(std::uint64_t epoch, std::uint64_t sequence, std::uint64_t settled_below,
                          const PublishBatch& batch, PublishBatch::Run run);

/// Returns an upper bound on the size of write_publish()'s result for `count` messages.
std::size_t publish_frame_bound(const PublishBatch& batch, std::uint32_t count);

}  // namespace segue::client
