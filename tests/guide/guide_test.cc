// Runs the pages in docs/tutorial/: compiles every program, runs every command and compares its
// output with the page.

#include <gtest/gtest.h>

#include <chrono>
#include <filesystem>
#include <fstream>
#include <memory>
#include <optional>
#include <regex>
#include <sstream>
#include <string>
#include <string_view>
#include <vector>

#include "tests/fakes/process.h"

namespace segue {
namespace {

constexpr std::chrono::milliseconds kCommandTimeout{300'000};

/// A fenced code block in a tutorial page.
struct Block {
  std::string info;  // text after the opening fence, e.g. "console"
  /// The file to save this block to, if any. A "<!-- file: send.cc -->" line before the block sets
  /// it.
  std::string file;
  std::vector<std::string> lines;
  int line = 0;  // line number of the opening fence
};

std::vector<Block> read_code_blocks(const std::string& path) {
  std::ifstream in(path);
  EXPECT_TRUE(in) << path;
  std::vector<Block> blocks;
  std::optional<Block> open;
  std::string file;
  std::string line;
  for (int number = 1; std::getline(in, line); ++number) {
    const std::string mark = "<!-- file: ";
    if (!open && line.starts_with("```")) {
      open = Block{line.substr(3), file, {}, number};
      file.clear();
    } else if (open && line == "```") {
      blocks.push_back(*std::move(open));
      open.reset();
    } else if (open) {
      open->lines.push_back(line);
    } else if (line.starts_with(mark)) {
      file = line.substr(mark.size(), line.find(" -->") - mark.size());
    }
  }
  EXPECT_FALSE(open) << "unterminated code block";
  return blocks;
}

/// Returns a regex for the expected output. "..." matches any text within a line, or any number of
/// lines if it is the entire line.
std::string output_pattern(const std::vector<std::string>& expected) {
  std::string pattern;
  for (const std::string& line : expected) {
    if (line == "...") {
      pattern += "(?:.*\\n)*";
      continue;
    }
    std::string escaped = std::regex_replace(line, std::regex(R"([.^$|()\[\]{}*+?\\])"), R"(\$&)");
    for (std::size_t at = 0; (at = escaped.find("\\.\\.\\.", at)) != std::string::npos;) {
      escaped.replace(at, 6, ".*");
    }
    pattern += escaped + "\\n";
  }
  return pattern;
}

/// A bash process that runs commands in sequence and keeps its state between them.
class Shell {
 public:
  Shell(const std::string& directory, const std::vector<std::string>& environment)
      : process_("/bin/bash", {"--norc", "-c", "cd " + directory + " && exec bash -s 2>&1"},
                 environment) {}

  /// Returns the command's stdout and stderr. Sets `code` to its exit code, or -1 on a timeout.
  std::string run(const std::string& command, int& code) {
    const std::string mark = "@@ end " + std::to_string(++count_) + " of ";
    process_.write_input(command + "\necho \"" + mark + "$?\"\n");
    const std::size_t begin = process_.stdout_text().size();
    code = -1;
    if (!process_.wait_for_stdout(mark, kCommandTimeout) ||
        !process_.wait_for_stdout("\n", kCommandTimeout)) {
      return process_.stdout_text().substr(begin);
    }
    const std::string& text = process_.stdout_text();
    const std::size_t end = text.find(mark, begin);
    code = std::stoi(text.substr(end + mark.size()));
    return text.substr(begin, end - begin);
  }

 private:
  Process process_;
  int count_ = 0;
};

class Guide : public ::testing::Test {
 protected:
  Guide() {
    // The tutorial expects the build in ~/segue/build/release.
    const std::filesystem::path bin = SEGUE_BIN_DIR;
    std::filesystem::create_directories(dir_.path() + "/segue/build");
    std::filesystem::create_symlink(bin.parent_path(), dir_.path() + "/segue/build/release");
    std::filesystem::create_symlink(SEGUE_SOURCE_DIR "/client", dir_.path() + "/segue/client");
    environment_ = {"HOME=" + dir_.path(), "SEGUE_ROUTER=" + router(), "CXX=" SEGUE_CXX,
                    "CXXFLAGS=" SEGUE_CXX_FLAGS,
                    "PATH=" + bin.string() + ":/usr/local/bin:/usr/bin:/bin"};
    shell_ = std::make_unique<Shell>(dir_.path(), environment_);
  }
  ~Guide() override {
    for (auto& terminal : terminals_) terminal->terminate();
  }

  std::string router() const { return "ipc://" + dir_.path() + "/router"; }

  void run_page(const std::string& page, std::size_t min_blocks) {
    page_ = page;
    const auto blocks = read_code_blocks(std::string(SEGUE_SOURCE_DIR) + "/" + page);
    ASSERT_GE(blocks.size(), min_blocks);
    for (const Block& block : blocks) ASSERT_NO_FATAL_FAILURE(run(block));
  }

 private:
  void run(const Block& block) {
    const std::string where = page_ + ":" + std::to_string(block.line);
    if (!block.file.empty()) return write(block);
    if (block.info == "console terminal") return start(block, where);
    ASSERT_EQ(block.info, "console") << where << ": unsupported code block type";
    for (std::size_t i = 0; i < block.lines.size();) {
      ASSERT_TRUE(block.lines[i].starts_with("$ ")) << where;
      const std::string command = block.lines[i++].substr(2);
      std::vector<std::string> expected;
      while (i < block.lines.size() && !block.lines[i].starts_with("$ ")) {
        expected.push_back(block.lines[i++]);
      }
      int code = 0;
      const std::string printed = shell_->run(command, code);
      ASSERT_EQ(code, 0) << where << ": " << command << "\n" << printed;
      ASSERT_TRUE(std::regex_match(printed, std::regex(output_pattern(expected))))
          << where << ": " << command << "\nprinted:\n"
          << printed;
    }
  }

  void write(const Block& block) {
    std::ofstream out(dir_.path() + "/guide/" + block.file);
    ASSERT_TRUE(out) << block.file;
    for (const std::string& line : block.lines) out << line << "\n";
  }

  /// Starts a background command and waits until it prints the block's last line.
  void start(const Block& block, const std::string& where) {
    ASSERT_GE(block.lines.size(), 2u) << where;
    std::string command = block.lines[0].substr(2);
    if (command.starts_with("segue up")) command += " --endpoint " + router();
    terminals_.push_back(std::make_unique<Process>(
        "/bin/bash",
        std::vector<std::string>{"-c", "cd " + dir_.path() + "/guide && exec " + command},
        environment_));
    std::string ready = block.lines.back();
    if (const auto dots = ready.find("..."); dots != std::string::npos) ready.resize(dots);
    ASSERT_TRUE(terminals_.back()->wait_for_stdout(ready, kCommandTimeout))
        << where << ": " << terminals_.back()->stdout_text() << terminals_.back()->stderr_text();
  }

  TempDir dir_;
  std::string page_;
  std::vector<std::string> environment_;
  std::unique_ptr<Shell> shell_;
  std::vector<std::unique_ptr<Process>> terminals_;
};

TEST_F(Guide, TutorialOutputMatchesThePage) {
  run_page("docs/tutorial/README.md", 16);
}

TEST_F(Guide, RabbitMqMigrationOutputMatchesThePage) {
  run_page("docs/tutorial/from-rabbitmq.md", 8);
}

}  // namespace
}  // namespace segue
