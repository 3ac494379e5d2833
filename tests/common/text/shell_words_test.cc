#include "common/text/shell_words.h"

#include <gtest/gtest.h>

namespace segue {
namespace {

TEST(ShellWords, QuotesOnlyTextThatNeedsIt) {
  EXPECT_EQ(shell_word("tcp://mq-1.example:5680"), "tcp://mq-1.example:5680");
  EXPECT_EQ(shell_word(""), "''");
  EXPECT_EQ(shell_word("a; b $HOME"), "'a; b $HOME'");
  EXPECT_EQ(shell_word("it's"), R"('it'\''s')");
  EXPECT_EQ(shell_word("~"), "'~'");
}

TEST(ShellWords, EscapesUnprintableText) {
  EXPECT_EQ(shell_word("a\n'\\"), R"($'a\x0a\x27\x5c')");
}

TEST(ShellWords, KeepsALeadingDashFromStartingAnOption) {
  EXPECT_EQ(shell_option("--queue", "jobs"), "--queue jobs");
  EXPECT_EQ(shell_option("--queue", "-a b"), "--queue='-a b'");
  EXPECT_EQ(shell_operand("jobs", "--wait"), "jobs --wait");
  EXPECT_EQ(shell_operand("-jobs", "--wait"), "--wait -- -jobs");
  EXPECT_EQ(shell_operand("-jobs"), "-- -jobs");
  EXPECT_EQ(shell_path("-my data"), "./'-my data'");
}

}  // namespace
}  // namespace segue
