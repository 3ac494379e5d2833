#include <fmt/format.h>

#include "cli/args/completion.h"

#include "cli/commands/commands.h"
#include "cli/terminal/exit_codes.h"

namespace segue::cli {

namespace {

class CompletionCommand final : public Command {
 public:
  void declare(OptionTable& options) override {
    options.positional(
        shell_,
        {"SHELL", "bash, zsh or fish", true, OptionTable::Names::kNone, {"bash", "zsh", "fish"}});
  }
  Status check(const OptionTable& /*options*/) override {
    if (shell_ == "bash" || shell_ == "zsh" || shell_ == "fish") return Status::ok();
    return usage_error(
        fmt::format("unsupported shell '{}'; expected bash, zsh or fish", shell_.substr(0, 80)));
  }
  int run(Console& console) override {
    const auto& table = command_table();
    console.write_bytes(shell_ == "bash"  ? bash_completion(table)
                        : shell_ == "zsh" ? zsh_completion(table)
                                          : fish_completion(table));
    return kExitOk;
  }

 private:
  std::string shell_;
};

}  // namespace

CommandEntry completion_command() {
  return {"completion", "print a completion script for a shell",
          "Examples:\n  source <(segue completion bash)\n"
          "  segue completion fish > ~/.config/fish/completions/segue.fish\n",
          make_command<CompletionCommand>};
}

}  // namespace segue::cli
