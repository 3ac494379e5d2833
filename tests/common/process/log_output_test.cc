#include "common/process/log_output.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <string>

#include "tests/fakes/eventually.h"

namespace segue {
namespace {

TEST(LogOutput, NeverWaitsForAFullPipeAndReportsLostLines) {
  std::array<int, 2> ends{};
  ASSERT_EQ(::pipe2(ends.data(), O_CLOEXEC), 0);
  ::fcntl(ends[0], F_SETFL, O_NONBLOCK);
  {
    LogOutput output(ends[1],
                     [](std::uint64_t count) { return "#" + std::to_string(count) + "."; });
    const auto flood = [&] {
      for (int i = 0; i < 3000; ++i) output.write(std::string(999, 'x') + "\n");
    };
    flood();
    std::string text;
    ASSERT_TRUE(eventually([&] {
      std::array<char, 65536> buffer{};
      const ssize_t got = ::read(ends[0], buffer.data(), buffer.size());
      if (got > 0) text.append(buffer.data(), static_cast<std::size_t>(got));
      return text.ends_with('.');
    }));
    EXPECT_GT(text.size(), LogOutput::kMaxBacklogBytes);
    EXPECT_EQ(
        std::count(text.begin(), text.end(), '\n') + std::stoi(text.substr(text.find('#') + 1)),
        3000);
    flood();  // the destructor must give up on these lines
  }
  for (const int fd : ends) ::close(fd);
}

}  // namespace
}  // namespace segue
