#pragma once

#include <initializer_list>
#include <optional>
#include <string>
#include <variant>
#include <vector>

namespace segue {

/// A command-line option of a server program.
struct ServerOption {
  const char* names;  // such as "-c,--config"
  /// Receives the value. A bool makes the option a flag, and a vector makes it repeatable.
  std::variant<bool*, std::string*, std::vector<std::string>*> value;
  const char* value_name;  // shown by --help, such as "FILE"; empty for a flag
  const char* help;
};

/// Parses the command line of `program`, and handles --help and --version. The help shows
/// `description` before the options and `footer` after them. Returns an exit code if the program
/// should exit now: 0 after printing the help or the version, or 64 after printing a usage error.
std::optional<int> parse_server_options(const std::string& program, const std::string& description,
                                        const std::string& footer,
                                        std::initializer_list<ServerOption> options, int argc,
                                        char** argv);

}  // namespace segue
