#pragma once

#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/args/options.h"
#include "cli/terminal/console.h"

namespace segue::cli {

/// One invocation of a command. A new object is created for each invocation.
class Command {
 public:
  virtual ~Command() = default;
  /// Adds the command's options to `options`. Called once, before check() and run().
  virtual void declare(OptionTable& options) = 0;
  /// Validates combinations of options. An error is shown to the user as a usage error.
  virtual Status check(const OptionTable& /*options*/) { return Status::ok(); }
  /// Runs the command, prints any errors and returns an exit code from exit_codes.h.
  virtual int run(Console& console) = 0;

 protected:
  /// Adds the option --json, which sets `json_`.
  void declare_json(OptionTable& options, std::string help = "print JSON") {
    options.flag(json_, {"json", 0, "", std::move(help)});
  }

  bool json_ = false;
};

/// A row of the command table.
struct CommandEntry {
  /// The command's name in one or two words, such as "queue declare".
  std::string path;
  /// One line for the list of commands.
  std::string summary;
  /// The paragraphs and examples that follow the options in --help. See wrap_paragraphs().
  std::string description;
  std::function<std::unique_ptr<Command>()> make;
  /// The heading under which `segue --help` lists the command. Set by command_table().
  std::string task{};
};

/// Creates a command of type T, for CommandEntry::make.
template <typename T>
std::unique_ptr<Command> make_command() {
  return std::make_unique<T>();
}

/// Returns all commands, in the order in which --help lists them. Commands with the same task
/// are adjacent, and so are commands with the same first word.
const std::vector<CommandEntry>& command_table();

/// Runs the command that `arguments` name and returns its exit code. Handles --help, --version and
/// global options before the command. Suggests the closest match for an unknown command.
int run_command(std::span<const std::string> arguments, Console& console,
                const std::vector<CommandEntry>& table);

/// Parses `arguments`, runs `entry` and returns its exit code.
int run_entry(const CommandEntry& entry, std::span<const std::string> arguments, Console& console);

/// Prints "segue: <message>" to standard error and returns `exit_code`.
int fail(Console& console, const std::string& message, int exit_code);

/// Reports a failed write to standard output and returns the exit code. Prints nothing for a broken
/// pipe.
int output_failed(Console& console);

}  // namespace segue::cli
