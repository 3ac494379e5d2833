#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/status.h"
#include "common/definitions/definitions.h"
#include "node/catalog/last_start/definition_parts.h"

namespace segue::node {

/// A definitions file listed in the configuration.
struct DefinitionsDocument {
  std::string path;
  ReadDefinitions read;
  bool only_without_users = false;  // skip the document if the catalog already has users
};

/// Knows which parts of the definitions files have changed since this node's last start. Its record
/// lists a changed part without a version until finish(), so that a start that ends early leaves
/// the part changed for the next one, whatever the files say then. Does no I/O. Not thread-safe.
class LastStart {
 public:
  using Save = std::function<void(std::string record)>;

  /// Knows no last start, so nothing counts as changed.
  LastStart() = default;
  /// Likewise, but with the `salt` for a new record. finish() passes the final record to `save`.
  LastStart(std::uint64_t salt, Save save) : salt_(salt), save_(std::move(save)) {}

  /// Adopts the last start's `record`. Returns CORRUPTION and changes nothing if it is damaged.
  Status load(std::string_view record);
  /// Compares `documents` with the loaded record, and replaces its contents. Call once.
  void compare_with(const std::vector<DefinitionsDocument>& documents);
  std::string record() const;

  bool has_changes() const { return !changes_.empty(); }
  /// Returns the changed parts of `object`, which is in the document with this index.
  std::vector<DefinitionPart> changed_parts(std::size_t document,
                                            const DefinedObject& object) const;
  /// Leaves `object` changed for the next start.
  void postpone(std::size_t document, const DefinedObject& object);
  /// Records that all other changes have been applied.
  void finish();

 private:
  struct Change {
    std::size_t document;
    std::uint64_t version;
  };

  std::uint64_t salt_ = 0;
  Save save_;
  bool is_known_ = false;
  std::map<std::uint64_t, std::uint64_t> versions_;  // by key; 0 until a change has been applied
  std::map<std::uint64_t, Change> changes_;          // by key
};

}  // namespace segue::node
