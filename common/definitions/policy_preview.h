#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "common/proto_helpers/listing.h"

namespace segue {

/// The queues whose effective settings a policy would change.
struct PolicyPreview {
  struct Change {
    std::string queue;
    /// Each changed setting with its old and new value, such as "max-length: none -> 1000".
    std::vector<std::string> settings;
    std::uint64_t dropped = 0;
  };
  /// A queue that the pattern matches, but that keeps a policy of higher precedence.
  struct Override {
    std::string queue;
    std::string policy;
  };

  std::uint64_t matched = 0;  // the queues to which the policy would apply
  std::uint64_t changed = 0;
  std::uint64_t overridden = 0;
  /// The ready messages that length limits would remove at once. An estimate for a limit in bytes.
  std::uint64_t dropped = 0;
  std::uint64_t uncounted = 0;      // the queues that `dropped` omits, because they are unavailable
  std::vector<Change> changes;      // of the first 100 queues
  std::vector<Override> overrides;  // of the first 100 queues
  bool complete = true;             // false if the patterns took too long to try on all queues

  std::string json() const;
};

/// Compares the settings of the queues in the session's virtual host with and without `policy`,
/// which replaces any policy of the same name. Changes nothing. Requires a valid policy.
Status preview_policy(RequestSender& session, v1::PolicyDefinition policy, PolicyPreview& preview);

}  // namespace segue
