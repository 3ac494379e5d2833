#pragma once

// Plans an import for the CLI, the HTTP API and a node that loads definitions at startup.
// objects_of() orders the objects, and compare() compares one of them with the cluster.

#include <cstddef>
#include <span>
#include <string>
#include <vector>

#include "common/base/random.h"
#include "common/definitions/definitions.h"
#include "segue/v1/client.pb.h"

namespace segue {

struct ImportPlan {
  /// The objects that the cluster lacks or that differ, in the order of objects_of().
  std::vector<DefinedObject> objects;
  std::size_t equal = 0;  // the number of other objects
};

/// Selects the objects that an import of `wanted` must send. With `update`, their operations change
/// existing virtual hosts and queues in place, instead of being refused.
ImportPlan plan_import(const Definitions& wanted, const Definitions& current,
                       const std::string& home, bool update);

/// Splits `objects` into batches of at most `max_size`, each of one kind and one virtual host. A
/// batch may be sent at once, but only after the previous one is answered, because it may depend on
/// that one.
std::vector<std::span<const DefinedObject>> batches_of(std::span<const DefinedObject> objects,
                                                       std::size_t max_size);

/// Returns the client request that performs the operation of a DefinedObject.
v1::Request request_for(const v1::CatalogOperation& operation);

/// Predicts which operations a cluster would refuse, by applying them to a catalog in memory. It
/// does not know the cluster's limit on the number of queues. Not thread-safe.
class TrialCatalog {
 public:
  explicit TrialCatalog(const Definitions& current = {});

  /// Applies `operation`, or returns the reason for refusing it.
  Status apply(const v1::CatalogOperation& operation);

 private:
  void commit(v1::CatalogEntry& entry);

  SystemRandom random_;
  CatalogState state_;
};

}  // namespace segue
