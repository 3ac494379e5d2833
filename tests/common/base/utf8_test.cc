#include "common/base/utf8.h"

#include <gtest/gtest.h>

namespace segue {
namespace {

TEST(Utf8Prefix, EndsBeforeACharacterThatIsCutOrInvalid) {
  EXPECT_EQ(utf8_prefix("a€b", 9), "a€b");
  EXPECT_EQ(utf8_prefix("a€b", 4), "a€");
  EXPECT_EQ(utf8_prefix("a€b", 3), "a");
  EXPECT_EQ(utf8_prefix("€", 2), "");
  EXPECT_EQ(utf8_prefix("a\xFFz", 9), "a");
}

}  // namespace
}  // namespace segue
