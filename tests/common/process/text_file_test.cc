#include "common/process/text_file.h"

#include <gtest/gtest.h>

namespace segue {
namespace {

using namespace std::string_view_literals;

TEST(TextFile, RemovesOnlyALeadingByteOrderMark) {
  EXPECT_EQ(utf8_text("\uFEFFgrüß\r\n").value(), "grüß\r\n");
  EXPECT_EQ(utf8_text("a\uFEFF").value(), "a\uFEFF");
  EXPECT_EQ(utf8_text("\uFEFF").value(), "");
  EXPECT_EQ(utf8_text("").value(), "");
}

TEST(TextFile, RefusesUtf16WithAndWithoutAMark) {
  for (const std::string_view bytes : {"\xff\xfex\0"sv, "\xfe\xff\0x"sv, "x\0y\0"sv, "\0x\0y"sv}) {
    EXPECT_EQ(utf8_text(bytes).status().message(), "line 1: " + std::string(kNotUtf8Text));
  }
}

TEST(TextFile, NamesTheFirstLineThatIsNotUtf8) {
  EXPECT_TRUE(utf8_text("ü\r\n\ngr\xfcn\n\xff").status().message().starts_with("line 3: "));
}

TEST(TextFile, EveryLineEndingEndsTheFirstLine) {
  for (const char* text : {" a b ", " a b \nc", " a b \r\nc", " a b \rc"}) {
    EXPECT_EQ(first_line(text), " a b ");
  }
}

}  // namespace
}  // namespace segue
