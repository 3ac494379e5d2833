#pragma once

// Splits the objects of definitions files into the parts that a restart applies independently: the
// object itself, each of its limits, and each of a user's topic permissions.

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "common/definitions/definitions.h"

namespace segue::node {

struct DefinitionPart {
  std::uint64_t key = 0;   // identifies the part, whichever file has it
  std::string text;        // its settings; empty for a limit that is not set
  std::string password{};  // a user's password, if the file gives it in plain text

  /// Returns a nonzero fingerprint of the text and the password. It can be stored, because a
  /// password enters it only through Argon2id, which takes tens of milliseconds.
  std::uint64_t version(std::uint64_t salt) const;
};

std::vector<DefinitionPart> parts_of(const DefinedObject& object);

/// Returns true if a restart may change `object` in place.
bool is_updatable(const DefinedObject& object);

/// Returns the versions of those `parts` that differ from the version last applied to `catalog`.
std::vector<v1::AppliedDefinition> unapplied_versions(std::span<const DefinitionPart> parts,
                                                      const CatalogState& catalog);

/// Returns `object` with the current settings from `catalog` in all parts except `updated`.
DefinedObject update_of(DefinedObject object, std::span<const v1::AppliedDefinition> updated,
                        const CatalogState& catalog);

}  // namespace segue::node
