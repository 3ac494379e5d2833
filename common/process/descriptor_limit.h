#pragma once

#include <cstdint>

#include "common/base/status.h"

namespace segue {

/// Raises the soft limit on open files to the hard limit and returns the resulting limit. Call it
/// before starting any thread.
std::uint64_t raise_descriptor_limit();

/// Returns how many descriptors incoming connections may use if the process keeps `reserved` for
/// other purposes. Connections always get at least an eighth of the limit.
std::uint64_t descriptors_for_connections(std::uint64_t reserved);

/// Returns a RESOURCE_ERROR that states the limit on open files and how to raise it.
Status out_of_descriptors();

/// Returns out_of_descriptors() unless the process can open `count` more descriptors right now.
Status check_free_descriptors(int count);

}  // namespace segue
