#include "common/zmq/key_file.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <string>

#include "common/zmq/curve_keys.h"
#include "tests/fakes/process.h"

namespace segue {
namespace {

TEST(KeyFile, CreatesAPrivatePairAndNeverOverwrites) {
  const TempDir dir;
  const std::string path = dir.path() + "/key";
  ASSERT_TRUE(create_key_files(path));
  EXPECT_EQ(std::filesystem::status(path).permissions(), std::filesystem::perms{0600});
  const std::string secret = read_secret_key(path).value();
  EXPECT_FALSE(create_key_files(path));
  EXPECT_EQ(read_secret_key(path).value(), secret);
  std::filesystem::remove(path);
  EXPECT_FALSE(create_key_files(path));
  EXPECT_FALSE(std::filesystem::exists(path));
  EXPECT_THAT(read_public_keys(path + ".pub").value(), testing::ElementsAre(public_key_of(secret)));
}

TEST(KeyFile, ReadsListsWithComments) {
  const TempDir dir;
  const std::string a = public_key_of(generate_secret_key());
  const std::string b = public_key_of(generate_secret_key());
  EXPECT_THAT(read_public_keys(dir.write("k", "# shop\npublic " + a + "\r\n\npublic " + b)).value(),
              testing::ElementsAre(a, b));
}

TEST(KeyFile, RejectsOtherContentWithoutRevealingIt) {
  const TempDir dir;
  const std::string key = generate_secret_key();
  const std::string line = "secret " + key + "\n";
  for (const std::string& text :
       {std::string("# none\n"), key, "public " + key, line + line, line.substr(0, 40)}) {
    const std::string error = read_secret_key(dir.write("k", text)).status().message();
    EXPECT_THAT(error, testing::HasSubstr(dir.path()));
    EXPECT_THAT(error, testing::Not(testing::HasSubstr(key.substr(0, 10))));
  }
  EXPECT_FALSE(read_public_keys(dir.write("k", line)));
  // An empty allow-list would admit everyone.
  EXPECT_FALSE(read_public_keys(dir.write("k", "")));
}

}  // namespace
}  // namespace segue
