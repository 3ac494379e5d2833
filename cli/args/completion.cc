#include "cli/args/completion.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <map>

namespace segue::cli {

namespace {

struct CommandSyntax {
  const CommandEntry* entry;
  std::unique_ptr<Command> command;  // kept alive because `table` points to its member variables
  OptionTable table;

  bool two_words() const { return entry->path.find(' ') != std::string::npos; }
};

std::vector<CommandSyntax> describe(const std::vector<CommandEntry>& table) {
  std::vector<CommandSyntax> all;
  for (const CommandEntry& entry : table) {
    all.push_back({&entry, entry.make(), {}});
    all.back().command->declare(all.back().table);
  }
  return all;
}

// Maps the first word of each command to its subcommands, separated by spaces.
std::map<std::string, std::string> words_of(const std::vector<CommandEntry>& table) {
  std::map<std::string, std::string> words;
  for (const CommandEntry& entry : table) {
    const std::size_t space = entry.path.find(' ');
    std::string& second = words[entry.path.substr(0, space)];
    if (space != std::string::npos)
      second += (second.empty() ? "" : " ") + entry.path.substr(space + 1);
  }
  return words;
}

std::string option_words(const CommandSyntax& command) {
  std::string words = "--help";
  for (const OptionTable::Entry& option : command.table.options()) {
    words += " --" + option.name;
    if (option.letter != 0) words += std::string(" -") + option.letter;
  }
  return words;
}

// Returns the bash code that completes a value, or "" if there are no suggestions.
std::string bash_offer(OptionTable::Names names, const std::vector<std::string>& words) {
  if (names == OptionTable::Names::kQueues) return "_segue_queues \"$current\"";
  if (names == OptionTable::Names::kExchanges) return "_segue_exchanges \"$current\"";
  if (words.empty()) return {};
  return fmt::format("_segue_words '{}' \"$current\"", fmt::join(words, " "));
}

// Returns the suggestions for a value, in the form that fish's `complete -a` expects.
std::string fish_offer(OptionTable::Names names, const std::vector<std::string>& words) {
  if (names == OptionTable::Names::kNone) return fmt::to_string(fmt::join(words, " "));
  return fmt::format("{}{} list --names --timeout 1s 2>/dev/null)", "(segue ",
                     names == OptionTable::Names::kQueues ? "queue" : "exchange");
}

// Quotes `text` for fish.
std::string fish_quoted(const std::string& text) {
  std::string out = "'";
  for (const char c : text) {
    if (c == '\'' || c == '\\') out += '\\';
    out += c;
  }
  return out + "'";
}

// Returns a fish condition that is true once the command `path` has been typed.
std::string fish_condition(const std::string& path) {
  const std::size_t space = path.find(' ');
  std::string condition = "__fish_seen_subcommand_from " + path.substr(0, space);
  if (space != std::string::npos) {
    condition += "; and __fish_seen_subcommand_from " + path.substr(space + 1);
  }
  return condition;
}

constexpr const char* kBashHead =
    R"(# Completion of `segue` for bash. Load it with:  source <(segue completion bash)
# Names can contain any character, so they are quoted like the typed word and never expanded.
# _segue_names WORD COMMAND... completes WORD from the output of `COMMAND --names`.
_segue_names() {
  local typed=$1 quote='' name
  shift
  case $typed in
    \'* | \"*) quote=${typed:0:1} typed=${typed:1} ;;
    *) typed=${typed//\\/} ;;
  esac
  while IFS= read -r name; do
    printf -v name %b "$name"
    [[ $name == "$typed"* ]] || continue
    if [[ -z $quote ]]; then printf -v name %q "$name"; fi
    COMPREPLY+=("$name")
  done < <("$@" --names --timeout 1s 2>/dev/null)
}
# _segue_words WORDS WORD completes WORD from a list. This script also runs in zsh, which has no mapfile.
_segue_words() {
  local word
  for word in $(compgen -W "$1" -- "$2"); do COMPREPLY+=("$word"); done
}
_segue_queues() { _segue_names "$1" segue queue list; }
_segue_exchanges() { _segue_names "$1" segue exchange list; }
_segue() {
  local current=${COMP_WORDS[COMP_CWORD]}
  local first=${COMP_WORDS[1]:-} second=${COMP_WORDS[2]:-}
  COMPREPLY=()
)";

// Bash code that works out which positional argument is being completed.
constexpr const char* kBashCount = R"(
  local position=1 index
  for ((index = start; index < COMP_CWORD; index++)); do
    if [[ ${COMP_WORDS[index]} != -?* ]]; then
      ((position++))
    elif [[ $valued == *" ${COMP_WORDS[index]} "* ]]; then
      if [[ ${COMP_WORDS[index + 1]:-} == = ]]; then ((index++)); fi
      ((index++))
    fi
  done
)";

constexpr const char* kBashTail = R"(
  # Without a match the shell completes file names.
  _segue_words "$words" "$current"
}
complete -o default -F _segue segue
)";

std::string valued_options(const CommandSyntax& command) {
  std::string words = " ";
  for (const OptionTable::Entry& option : command.table.options()) {
    if (!option.takes_value) continue;
    words += fmt::format("--{} ", option.name);
    if (option.letter != 0) words += fmt::format("{}{} ", "-", option.letter);
  }
  return words;
}

// Returns the `case "$command $position"` branches that complete positional arguments.
std::string bash_arguments(const CommandSyntax& command) {
  std::string out;
  for (std::size_t i = 0; i < command.table.positionals().size(); ++i) {
    const OptionTable::PositionalEntry& argument = command.table.positionals()[i];
    const std::string offer = bash_offer(argument.names, argument.words);
    if (offer.empty()) continue;
    out +=
        fmt::format("      '{} {})\n        {}\n        return\n        ;;\n", command.entry->path,
                    argument.variadic ? "'*" : fmt::format("{}'", i + 1), offer);
  }
  return out;
}

// Returns the fish completion rules for a command's positional arguments.
//
// The script finds the current position by counting the words that do not start with '-'. Option
// values inflate that count. The last argument's rule therefore also matches all later positions.
std::string fish_arguments(const CommandSyntax& command) {
  std::string out;
  const std::size_t before = command.two_words() ? 3 : 2;
  for (std::size_t i = 0; i < command.table.positionals().size(); ++i) {
    const OptionTable::PositionalEntry& argument = command.table.positionals()[i];
    const std::string offer = fish_offer(argument.names, argument.words);
    if (offer.empty()) continue;
    const bool last = i + 1 == command.table.positionals().size();
    out += fmt::format("complete -c segue -n '{}; and test (__segue_words) {}{}' -f -a {}\n",
                       fish_condition(command.entry->path), last ? "-ge " : "-eq ", before + i,
                       fish_quoted(offer));
  }
  return out;
}

}  // namespace

std::string bash_completion(const std::vector<CommandEntry>& table) {
  const auto words = words_of(table);
  std::string first;
  std::string second;
  for (const auto& [word, following] : words) {
    first += " " + word;
    if (!following.empty()) {
      second += fmt::format("      {}) words='{}' ;;\n", word, following);
    }
  }
  std::string out = kBashHead;
  out += fmt::format(
      "  if [[ $COMP_CWORD -eq 1 ]]; then\n"
      "    _segue_words 'help --help --version{}' \"$current\"\n"
      "    return\n"
      "  fi\n",
      first);
  out += fmt::format(
      "  if [[ $COMP_CWORD -eq 2 ]]; then\n"
      "    local words=''\n"
      "    case $first in\n"
      "{}    esac\n"
      "    if [[ -n $words ]]; then\n"
      "      _segue_words \"$words\" \"$current\"\n"
      "      return\n"
      "    fi\n"
      "  fi\n",
      second);
  std::string options;
  std::string values;
  std::string arguments;
  for (const CommandSyntax& command : describe(table)) {
    const std::string& path = command.entry->path;
    const bool two = command.two_words();
    options += fmt::format(
        "    '{}{})\n      command='{}' start={} words='{}'\n      valued='{}'\n      ;;\n", path,
        two ? "'" : " '*", path, two ? "3" : "2", option_words(command), valued_options(command));
    arguments += bash_arguments(command);
    for (const OptionTable::Entry& option : command.table.options()) {
      const std::string offer = bash_offer(option.names, option.words);
      if (offer.empty()) continue;
      const std::string before = fmt::format("'{}{}'*' ", path, two ? "" : " ");
      values += fmt::format("    {}--{}'", before, option.name);
      if (option.letter != 0) values += fmt::format(" | {}-{}'", before, option.letter);
      values += fmt::format(")\n      {}\n      return\n      ;;\n", offer);
    }
  }
  if (!values.empty()) {
    out += fmt::format(
        "  local previous=${{COMP_WORDS[COMP_CWORD-1]}}\n"
        "  case \"$first $second $previous\" in\n"
        "{}  esac\n",
        values);
  }
  out += fmt::format(
      "  local words='' command='' valued='' start=2\n  case \"$first $second\" in\n{}  esac\n",
      options);
  if (!arguments.empty()) {
    out += kBashCount;
    out += fmt::format(
        "  if [[ $current != -* ]]; then\n    case \"$command $position\" in\n{}    esac\n  fi\n",
        arguments);
  }
  return out + kBashTail;
}

std::string zsh_completion(const std::vector<CommandEntry>& table) {
  // If the script is installed as a file, zsh loads it only when the user first presses Tab. The
  // last line completes that first word, which would otherwise need a second Tab.
  return "#compdef segue\n"
         "# Completion of `segue` for zsh. Load it with:  source <(segue completion zsh)\n"
         "(( $+functions[compdef] )) || { autoload -U +X compinit && compinit -u; }\n"
         "autoload -U +X bashcompinit && bashcompinit\n" +
         bash_completion(table) +
         "if [[ $funcstack[1] == _segue ]]; then _bash_complete -o default -F _segue; fi\n";
}

std::string fish_completion(const std::vector<CommandEntry>& table) {
  std::string out =
      "# Completion of `segue` for fish. Load it with:  segue completion fish | source\n"
      "complete -c segue -e\n"
      "function __segue_words\n"
      "  count (commandline -opc | string match -v -- '-*')\n"
      "end\n"
      "complete -c segue -n __fish_use_subcommand -l help -d 'list the commands'\n"
      "complete -c segue -n __fish_use_subcommand -l version -d 'print the version'\n";
  std::map<std::string, bool> seen;
  for (const CommandSyntax& command : describe(table)) {
    const std::string& path = command.entry->path;
    const std::size_t space = path.find(' ');
    const std::string first = path.substr(0, space);
    if (!seen[first]) {
      seen[first] = true;
      out += "complete -c segue -n __fish_use_subcommand -f -a " + first;
      if (space == std::string::npos) out += " -d " + fish_quoted(command.entry->summary);
      out += "\n";
    }
    if (space != std::string::npos) {
      out += fmt::format("complete -c segue -n '__fish_seen_subcommand_from {}' -f -a {} -d {}\n",
                         first, path.substr(space + 1), fish_quoted(command.entry->summary));
    }
    for (const OptionTable::Entry& option : command.table.options()) {
      out += fmt::format("complete -c segue -n '{}' -l {}", fish_condition(path), option.name);
      if (option.letter != 0) out += std::string(" -s ") + option.letter;
      const std::string offer = fish_offer(option.names, option.words);
      if (option.takes_value) out += offer.empty() ? " -r" : " -x -a " + fish_quoted(offer);
      out += fmt::format(" -d {}\n", fish_quoted(option.help));
    }
    out += fish_arguments(command);
  }
  return out;
}

}  // namespace segue::cli
