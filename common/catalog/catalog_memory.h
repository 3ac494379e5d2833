#pragma once

#include <cstdint>
#include <string>

#include "segue/v1/catalog.pb.h"

namespace segue {

/// What one object of the catalog costs, and who pays for it.
struct ObjectCost {
  /// The virtual host that is charged. Empty for what only administrators can create.
  std::string vhost;
  /// An estimate of the memory on the catalog leader, which holds both a committed and a proposed
  /// copy of the catalog. Other processes need less.
  std::uint64_t bytes = 0;
  /// The number of FieldValues, including those in nested tables and arrays.
  std::uint64_t values = 0;
  /// The name of a queue, or of a binding's destination. Empty for other objects.
  std::string queue = {};
};

/// Returns the cost of an object of any type, or no cost for null. It follows from the object's
/// strings and nested messages, so it is equal in every process, and numbers do not affect it.
ObjectCost cost_of(const google::protobuf::Message* object);
/// Returns the cost of the object or key that `change` carries.
ObjectCost cost_of(const v1::CatalogChange& change);
inline std::uint64_t memory_of(const v1::CatalogChange& change) {
  return cost_of(change).bytes;
}

/// Returns the part of a node's memory_limit that the catalog may use.
std::uint64_t catalog_memory_limit(std::uint64_t memory_limit);

}  // namespace segue
