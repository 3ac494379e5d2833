#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "common/base/status.h"
#include "common/protocol/message_batch.h"

namespace segue::router {

/// Returns a copy of `batch` in which some message headers have their reply-to address set to
/// `reply_to`. `headers` selects them by their index in batch.distinct_headers(). Message bodies
/// are not copied.
Result<MessageBatchPtr> with_reply_to(const MessageBatch& batch,
                                      const std::vector<std::size_t>& headers,
                                      const std::string& reply_to);

}  // namespace segue::router
