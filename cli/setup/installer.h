#pragma once

#include <string>

#include "cli/terminal/console.h"

namespace segue::cli {

/// Installs the bundle at `path` on this machine, or the one installed last if `path` is empty.
/// Then starts the services, or reloads those that are running. Safe to repeat.
///
/// Unless `confirmed` is set, asks before it replaces edited files or takes a used broker out of
/// service. It deletes no messages. Prints any error, and returns an exit code.
int install_bundle(Console& console, const std::string& path, bool confirmed);

}  // namespace segue::cli
