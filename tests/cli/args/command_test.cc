#include "cli/args/command.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <sstream>

#include "cli/args/completion.h"
#include "cli/connection/session.h"
#include "cli/terminal/exit_codes.h"
#include "tests/cli/terminal/captured_console.h"

namespace segue::cli {
namespace {

using Words = std::vector<std::string>;

class Echo final : public Command {
 public:
  void declare(OptionTable& options) override {
    options.positional(text_, {"TEXT", "what to print"});
    options.choice(kind_, {"kind", 'k', "KIND", "it's a kind"}, {"plain", "bold"});
    session_.declare(options);
  }
  Status check(const OptionTable& /*options*/) override {
    return text_ == "bad" ? Status(Code::kInvalidConfig, "bad is bad") : Status::ok();
  }
  int run(Console& console) override {
    for (const std::string& router : session_.routers) console.write(router + " ");
    console.write(kind_ + text_ + "\n");
    return text_ == "fail" ? kExitRefused : kExitOk;
  }

 private:
  std::string text_;
  std::string kind_;
  SessionOptions session_;
};

std::vector<CommandEntry> table() {
  const auto make = [] { return std::make_unique<Echo>(); };
  return {{"echo", "prints", "An example.\n", make},
          {"queue make", "makes", "", make},
          {"queue drop", "drops", "", make}};
}

struct RunResult {
  int code;
  std::string output;
  std::string errors;
};

RunResult run(const Words& words) {
  CapturedConsole captured;
  const int code = run_command(words, captured.console, table());
  return {code, captured.output(), captured.errors()};
}

TEST(RunCommand, RunsCommandsOfOneAndOfTwoWords) {
  EXPECT_EQ(run({"echo", "hi"}).output, "hi\n");
  EXPECT_EQ(run({"queue", "drop", "-k", "bold", "x"}).output, "boldx\n");
  EXPECT_EQ(run({"echo", "fail"}).code, kExitRefused);
}

TEST(RunCommand, TreatsCreateAndDeclareAsSynonyms) {
  const auto make = [] { return std::make_unique<Echo>(); };
  const std::vector<CommandEntry> commands = {{"queue declare", "makes", "", make},
                                              {"user create", "makes", "", make}};
  for (const Words& words : {Words{"queue", "declare", "x"}, Words{"queue", "create", "x"},
                             Words{"user", "create", "x"}, Words{"user", "declare", "x"}}) {
    CapturedConsole captured;
    EXPECT_EQ(run_command(words, captured.console, commands), kExitOk) << captured.errors();
    EXPECT_EQ(captured.output(), "x\n");
  }
}

TEST(RunCommand, ShowsHelpInEveryForm) {
  for (const Words& words : {Words{"help"}, Words{"--help"}, Words{"-h"}}) {
    const RunResult result = run(words);
    EXPECT_EQ(result.code, kExitOk);
    EXPECT_NE(result.output.find("  queue        make | drop\n"), std::string::npos);
  }
  EXPECT_NE(run({"help", "--all"}).output.find("queue make"), std::string::npos);
  for (const Words& words : {Words{"help", "echo"}, Words{"echo", "--help"}, Words{"echo", "-h"}}) {
    const RunResult result = run(words);
    EXPECT_EQ(result.code, kExitOk);
    EXPECT_NE(result.output.find("Usage: segue echo [OPTIONS] TEXT"), std::string::npos);
    EXPECT_NE(result.output.find("An example."), std::string::npos);
  }
  EXPECT_NE(run({"queue", "--help"}).output.find("queue drop"), std::string::npos);
  EXPECT_NE(run({"help", "queue", "make"}).output.find("Usage: segue queue make"),
            std::string::npos);
}

TEST(RunCommand, PrintsVersion) {
  EXPECT_EQ(run({"--version"}).output, "segue " SEGUE_VERSION "\n");
}

TEST(RunCommand, RefusesUnknownCommandsAndSuggests) {
  RunResult result = run({"ehco"});
  EXPECT_EQ(result.code, kExitUsage);
  EXPECT_EQ(result.errors, "segue: unknown command 'ehco'\n  did you mean: segue echo\n");
  result = run({"queue", "mak"});
  EXPECT_EQ(result.errors,
            "segue: unknown command 'queue mak'\n  did you mean: segue queue make\n");
  EXPECT_EQ(run({}).code, kExitUsage);
  EXPECT_EQ(run({"queue"}).code, kExitUsage);
}

TEST(RunCommand, AcceptsGlobalOptionsBeforeTheCommand) {
  EXPECT_EQ(run({"-r", "a", "--router=b", "-rc", "queue", "drop", "x", "-r", "d"}).output,
            "a b c d x\n");
  EXPECT_EQ(run({"--router", "echo", "echo", "--", "-x"}).output, "echo -x\n");
  EXPECT_EQ(run({"--router"}).code, kExitUsage);
  EXPECT_EQ(run({"--timeout", "soon", "echo", "x"}).code, kExitUsage);
  SessionOptions session;
  OptionTable globals;
  session.declare(globals);
  for (const auto& option : globals.options()) {
    EXPECT_EQ(run({"--" + option.name, "5s", "echo", "x"}).code, kExitOk) << option.name;
  }
}

TEST(RunCommand, HelpOfEveryCommandFitsTheScreen) {
  for (const CommandEntry& entry : command_table()) {
    CapturedConsole captured;
    EXPECT_EQ(run_entry(entry, Words{"--help"}, captured.console), kExitOk);
    std::istringstream lines(captured.output());
    for (std::string line; std::getline(lines, line);) EXPECT_LE(line.size(), 100u) << line;
  }
}

// CLI11 throws if a command declares an option name or letter twice.
TEST(RunCommand, EveryCommandRejectsAnUnknownOption) {
  for (const CommandEntry& entry : command_table()) {
    CapturedConsole captured;
    EXPECT_EQ(run_entry(entry, Words{"--bogus"}, captured.console), kExitUsage);
  }
}

TEST(RunCommand, RejectsOtherOptionsBeforeTheCommand) {
  const RunResult result = run({"--kind", "bold", "echo"});
  EXPECT_EQ(result.code, kExitUsage);
  EXPECT_NE(result.errors.find("options follow the command"), std::string::npos) << result.errors;
}

TEST(RunCommand, ReportsUsageErrorsWithAHint) {
  RunResult result = run({"echo"});
  EXPECT_EQ(result.code, kExitUsage);
  EXPECT_EQ(result.errors,
            "segue: argument TEXT is missing (what to print)\n  segue echo --help\n");
  EXPECT_EQ(run({"echo", "bad"}).code, kExitUsage);
  EXPECT_EQ(result.output, "");
}

TEST(RunCommand, NoticesAClosedOutput) {
  int ends[2];
  ASSERT_EQ(::pipe2(ends, O_CLOEXEC), 0);
  ::close(ends[0]);
  ::signal(SIGPIPE, SIG_IGN);
  {
    Console console({.in = 0, .out = ends[1], .error = 2, .stop = -1, .take_signal = {}});
    EXPECT_EQ(run_command(Words{"echo", "x"}, console, table()), kExitOutputClosed);
    EXPECT_EQ(console.output_error(), EPIPE);
  }
  ::close(ends[1]);
}

TEST(Completion, OffersEveryCommandOptionAndWord) {
  for (const std::string& script :
       {bash_completion(table()), zsh_completion(table()), fish_completion(table())}) {
    for (const char* word : {"echo", "make", "drop", "kind", "plain bold"}) {
      EXPECT_NE(script.find(word), std::string::npos) << word << " in\n" << script;
    }
  }
}

}  // namespace
}  // namespace segue::cli
