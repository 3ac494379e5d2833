#pragma once

#include <google/protobuf/stubs/logging.h>

namespace segue {

/// Disables protobuf's own logging, which a peer could flood with malformed frames. Callers log
/// parse errors with rate limits. Call it once at startup.
inline void silence_protobuf() {
  google::protobuf::SetLogHandler(nullptr);
}

}  // namespace segue
