#pragma once

#include <CLI/CLI.hpp>
#include <string>

namespace segue::bench {

/// Adds the required first argument: the directory for the benchmark's data.
inline void add_directory(CLI::App& app, std::string& directory, const char* help) {
  app.add_option("DIRECTORY", directory, help)->required()->type_name("");
}

/// Adds an optional positive integer argument. The current value of `target` is the default.
template <typename Number>
void add_number(CLI::App& app, const char* name, Number& target, const char* help) {
  app.add_option(name, target, help)
      ->check(CLI::Range(1, 1 << 30).description(""))
      ->capture_default_str()
      ->type_name("");
}

}  // namespace segue::bench
