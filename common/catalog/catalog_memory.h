#pragma once

#include <cstdint>
#include <string>

#include "segue/v1/catalog.pb.h"

namespace segue {

/// Returns the number of values in `arguments`, including those in nested tables and arrays.
std::uint64_t count_values(const google::protobuf::Map<std::string, v1::FieldValue>& arguments);

/// These estimate the bytes of memory that an object takes on the catalog leader, which holds both
/// a committed and a proposed copy of the catalog. Other processes need less.
std::uint64_t memory_of(const google::protobuf::Map<std::string, v1::FieldValue>& arguments);
std::uint64_t memory_of(const v1::QueueDefinition& queue);
std::uint64_t memory_of(const v1::ExchangeDefinition& exchange);
std::uint64_t memory_of(const v1::BindingDefinition& binding);
/// Returns 0 unless `change` creates or updates one of the objects above.
std::uint64_t memory_of(const v1::CatalogChange& change);

/// Returns the part of a node's memory_limit that the catalog may use.
std::uint64_t catalog_memory_limit(std::uint64_t memory_limit);

}  // namespace segue
