// Replays a fuzz corpus in builds without libFuzzer: segue_fuzz_replay TARGET FILE_OR_DIRECTORY...
// Also runs the empty input, and truncated and bit-flipped variants of each file.
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <string>
#include <system_error>
#include <vector>

#include "tests/fuzz/replay_targets.h"

namespace {

using segue::fuzz::Target;

constexpr std::size_t kMutationsOfAFile = 64;

/// Copies the input to memory of exactly its size, so that a sanitizer sees a read past its end.
void run(Target target, const std::string& input) {
  const std::vector<std::uint8_t> bytes(input.begin(), input.end());
  target(bytes.data(), bytes.size());
}

void run_with_mutations(Target target, const std::string& input) {
  run(target, input);
  const std::size_t stride = input.size() / kMutationsOfAFile + 1;
  for (std::size_t at = 0; at < input.size(); at += stride) {
    run(target, input.substr(0, at));
    std::string changed = input;
    changed[at] = static_cast<char>(changed[at] ^ 1 << (at % 8));
    run(target, changed);
  }
}

bool run_file(Target target, const std::filesystem::path& path) {
  std::ifstream file(path, std::ios::binary);
  if (!file) {
    std::fprintf(stderr, "cannot read %s\n", path.c_str());
    return false;
  }
  // Print the path first, so that a crash can be traced to its input.
  std::printf("%s\n", path.c_str());
  std::fflush(stdout);
  run_with_mutations(target, {std::istreambuf_iterator<char>(file), {}});
  return true;
}

}  // namespace

int main(int argc, char** argv) {
  const segue::fuzz::Targets targets = segue::fuzz::all_targets();
  if (argc < 2 || !targets.contains(argv[1])) {
    std::fprintf(stderr, "the first argument must be the name of a fuzz target, such as wal\n");
    return 1;
  }
  const Target target = targets.at(argv[1]);
  run(target, "");
  std::size_t files = 0;
  for (int i = 2; i < argc; ++i) {
    const std::filesystem::path argument(argv[i]);
    if (!std::filesystem::is_directory(argument)) {
      if (!run_file(target, argument)) return 1;
      ++files;
      continue;
    }
    std::error_code error;
    for (std::filesystem::recursive_directory_iterator entry(argument, error), end;
         !error && entry != end; entry.increment(error)) {
      if (!entry->is_regular_file()) continue;
      if (!run_file(target, entry->path())) return 1;
      ++files;
    }
    if (error) {
      std::fprintf(stderr, "cannot list %s: %s\n", argv[i], error.message().c_str());
      return 1;
    }
  }
  if (files == 0) {
    std::fprintf(stderr, "no input: a fuzz target without a corpus tests nothing\n");
    return 1;
  }
  std::printf("%zu files\n", files);
  return 0;
}
