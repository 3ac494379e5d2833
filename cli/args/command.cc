#include "cli/args/command.h"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <system_error>
#include <utility>

#include "cli/args/help.h"
#include "cli/args/parser.h"
#include "cli/terminal/exit_codes.h"
#include "common/base/utf8.h"
#include "common/text/suggestion.h"

namespace segue::cli {

int fail(Console& console, const std::string& message, int exit_code) {
  console.note("segue: " + message);
  return exit_code;
}

int output_failed(Console& console) {
  if (console.output_error() == EPIPE) return kExitOutputClosed;
  const std::string reason = std::generic_category().message(console.output_error());
  return fail(console, "cannot write to standard output: " + reason, kExitInputOutput);
}

namespace {

constexpr std::string_view kConventionsHelp =
    "\nEvery command that connects to a cluster accepts the global options, before or after its "
    "name. The configuration file is $SEGUE_CONFIG or ~/.config/segue/config.json. `create` and "
    "`declare` are synonyms.\n\n"
    "Exit codes: 0 success, 1 refused or failed, 3 no messages, 64 usage error, 69 router "
    "unreachable, 70 internal error, 74 I/O error, 75 timeout, 130 interrupted, 141 broken pipe.\n";

// The common commands of rabbitmqctl, and their equivalents.
constexpr std::pair<std::string_view, std::string_view> kRabbitmqctlCommands[] = {
    {"add_user", "user create"},
    {"add_vhost", "vhost create"},
    {"change_password", "user change"},
    {"clear_permissions", "permission delete"},
    {"clear_policy", "policy delete"},
    {"close_connection", "connection close"},
    {"cluster_status", "status"},
    {"delete_queue", "queue delete"},
    {"delete_user", "user delete"},
    {"delete_vhost", "vhost delete"},
    {"export_definitions", "definitions export"},
    {"import_definitions", "definitions import"},
    {"list_bindings", "binding list"},
    {"list_connections", "connection list"},
    {"list_consumers", "consumer list"},
    {"list_exchanges", "exchange list"},
    {"list_permissions", "user list"},
    {"list_policies", "policy list"},
    {"list_queues", "queue list"},
    {"list_users", "user list"},
    {"list_vhosts", "vhost list"},
    {"purge_queue", "queue purge"},
    {"set_permissions", "permission set"},
    {"set_policy", "policy set"},
    {"set_user_tags", "user change"},
};

bool is_help(const std::string& word) {
  return word == "--help" || word == "-h" || word == "help";
}

bool asks_help(std::span<const std::string> arguments) {
  for (const std::string& word : arguments) {
    if (word == "--") return false;
    if (word == "--help" || word == "-h") return true;
  }
  return false;
}

std::string_view group_of(const CommandEntry& entry) {
  const std::size_t space = entry.path.find(' ');
  return space == std::string::npos ? std::string_view()
                                    : std::string_view(entry.path).substr(0, space);
}

/// Returns the synonym of `word`. Some brokers say "create" and others "declare".
std::string_view synonym(std::string_view word) {
  return word == "create" ? "declare" : word == "declare" ? "create" : word;
}

// Counts the arguments before the command name: the global options and their values.
std::size_t count_global_arguments(std::span<const std::string> arguments,
                                   const OptionTable& globals) {
  std::size_t count = 0;
  while (count < arguments.size()) {
    const std::string_view word = arguments[count];
    const std::string_view name = word.substr(0, word.starts_with("--") ? word.find('=') : 2);
    const auto has_name = [&](const OptionTable::Entry& option) {
      return name == "--" + option.name || name == std::string{'-', option.letter};
    };
    if (std::ranges::none_of(globals.options(), has_name)) break;
    count += name == word ? 2 : 1;
  }
  return std::min(count, arguments.size());
}

int fail_usage(Console& console, const std::string& message, const std::string& hint) {
  console.note("segue: " + message);
  if (!hint.empty()) console.note("  " + hint);
  return kExitUsage;
}

int print(Console& console, const std::string& text) {
  console.write(text);
  return console.flush() ? kExitOk : output_failed(console);
}

int unknown_command(Console& console, const std::vector<CommandEntry>& table,
                    const std::string& given) {
  if (given == "--password" || given.starts_with("--password=")) {
    return fail_usage(console, "unknown global option '--password'",
                      "did you mean --password-file?");
  }
  if (given.starts_with('-')) {
    return fail_usage(console, "unknown global option " + in_quotes(given),
                      "other options follow the command; `segue help` lists the global options");
  }
  std::vector<std::string_view> names;
  for (const CommandEntry& entry : table) {
    names.push_back(entry.path);
    if (!group_of(entry).empty()) names.push_back(group_of(entry));
  }
  auto nearest = closest_match(given, names);
  for (const auto& [theirs, ours] : kRabbitmqctlCommands) {
    if (given == theirs) nearest = ours;
  }
  return fail_usage(
      console, "unknown command " + in_quotes(given),
      nearest ? "did you mean: segue " + std::string(*nearest) : "`segue help` lists the commands");
}

// Lists the commands of `group`, or all commands, under their tasks. A brief list gives each group
// one line, which names its commands.
std::string command_list(const std::vector<CommandEntry>& table, const OptionTable& globals,
                         bool is_brief, const std::string& group = {}) {
  std::string out = fmt::format("Usage: segue [GLOBAL OPTIONS] {}COMMAND [OPTIONS]\n",
                                group.empty() ? "" : group + " ");
  const CommandEntry* previous = nullptr;
  for (const CommandEntry& entry : table) {
    const std::string_view first = group_of(entry);
    if (!group.empty() && first != group) continue;
    if (previous == nullptr || previous->task != entry.task) out += "\n" + entry.task + ":\n";
    if (!is_brief || first.empty()) {
      out += fmt::format("  {:{}}{}\n", entry.path, is_brief ? 13 : 22, entry.summary);
    } else if (const std::string second = entry.path.substr(first.size() + 1);
               previous != nullptr && group_of(*previous) == first) {
      out.insert(out.size() - 1, " | " + second);
    } else {
      out += fmt::format("  {:13}{}\n", first, second);
    }
    previous = &entry;
  }
  const bool is_complete = !is_brief && group.empty();
  return out + options_help(globals, is_complete) +
         (is_complete ? wrap_paragraphs(kConventionsHelp) : "") +
         "\nRun `segue COMMAND --help` for options and examples.\n"
         "Paths in docs/ and deploy/ are in /usr/share/doc/segue, or the source tree.\n";
}

}  // namespace

int run_entry(const CommandEntry& entry, std::span<const std::string> arguments, Console& console) {
  const std::string program = "segue " + entry.path;
  const std::unique_ptr<Command> command = entry.make();
  OptionTable options;
  command->declare(options);
  if (asks_help(arguments)) {
    return print(console, fmt::format("Usage: {}{}\n\n{}\n{}\n{}", program, usage_text(options),
                                      entry.summary, options_help(options),
                                      wrap_paragraphs(entry.description)));
  }
  Status status = parse_arguments(options, arguments);
  if (status.is_ok()) status = command->check(options);
  if (!status.is_ok()) {
    return fail_usage(console, status.message(), fmt::format("{} --help", program));
  }
  const int code = command->run(console);
  console.flush();
  if (console.output_closed() && code == kExitOk) return output_failed(console);
  return code;
}

int run_command(std::span<const std::string> arguments, Console& console,
                const std::vector<CommandEntry>& table) {
  GlobalOptions unused;
  OptionTable global_options;
  unused.declare(global_options);
  const auto globals = arguments.first(count_global_arguments(arguments, global_options));
  arguments = arguments.subspan(globals.size());
  if (arguments.empty()) {
    console.note(command_list(table, global_options, /*is_brief=*/true));
    return kExitUsage;
  }
  const std::string& first = arguments[0];
  if (first == "--version" || first == "version") {
    return print(console, "segue " SEGUE_VERSION "\n");
  }
  if (is_help(first)) {
    if (arguments.size() == 1 || arguments[1] == "--all")
      return print(console, command_list(table, global_options, arguments.size() == 1));
    // `segue help queue declare` is `segue queue declare --help`.
    std::vector<std::string> reordered(arguments.begin() + 1, arguments.end());
    reordered.emplace_back("--help");
    return run_command(reordered, console, table);
  }
  const std::string second = arguments.size() > 1 ? arguments[1] : "";
  bool is_group = false;
  for (const CommandEntry& entry : table) {
    is_group = is_group || group_of(entry) == first;
    if (entry.path != first && entry.path != fmt::format("{} {}", first, second) &&
        entry.path != fmt::format("{} {}", first, synonym(second))) {
      continue;
    }
    std::vector<std::string> rest(globals.begin(), globals.end());
    rest.insert(rest.end(), arguments.begin() + (entry.path == first ? 1 : 2), arguments.end());
    return run_entry(entry, rest, console);
  }
  if (!is_group) return unknown_command(console, table, first);
  if (arguments.size() > 1 && is_help(arguments[1])) {
    return print(console, command_list(table, global_options, /*is_brief=*/false, first));
  }
  if (arguments.size() == 1) {
    console.note(command_list(table, global_options, /*is_brief=*/false, first));
    return kExitUsage;
  }
  return unknown_command(console, table, fmt::format("{} {}", first, arguments[1]));
}

}  // namespace segue::cli
