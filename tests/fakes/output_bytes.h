#pragma once

#include <string>

#include "common/tcp_server/output_queue.h"

namespace segue::tcp {

/// Returns all bytes of `queue`, as a client would receive them.
inline std::string bytes_of(OutputQueue queue) {
  std::string bytes;
  for (const auto& [text, body] : queue.take_parts()) bytes.append(text).append(body.view());
  return bytes;
}

}  // namespace segue::tcp
