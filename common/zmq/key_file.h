#pragma once

#include <string>
#include <vector>

#include "common/base/status.h"

namespace segue {

// A key file has one CURVE key per line, as `secret <Z85>` or `public <Z85>`. The label keeps one
// kind from being mistaken for the other. Blank lines and lines that start with # are ignored.
// Errors name the file but never quote its contents.

/// Reads a file that holds exactly one secret key. Returns IO_ERROR or INVALID_CONFIG on failure.
Result<std::string> read_secret_key(const std::string& path);

/// Reads a file of one or more public keys. Returns IO_ERROR or INVALID_CONFIG on failure.
Result<std::vector<std::string>> read_public_keys(const std::string& path);

/// Generates a key pair. Writes the secret key to `path`, readable only by its owner, and the
/// public key to `path`.pub. Returns IO_ERROR and changes nothing if either file exists.
Status create_key_files(const std::string& path);

}  // namespace segue
