#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>

namespace segue::fuzz {

/// A fuzz target's LLVMFuzzerTestOneInput.
using Target = int (*)(const std::uint8_t* bytes, std::size_t size);
using Targets = std::map<std::string, Target>;

/// Returns every fuzz target by its name, such as "wal". CMakeLists.txt generates the definition.
Targets all_targets();

}  // namespace segue::fuzz
