#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace segue::node {

/// Finds the dot-separated prefixes that account for many of a sorted sequence of keys. A prefix
/// qualifies with the keys that no longer qualifying prefix has, so `devices.7.` is found instead
/// of `devices.` if it has nearly all of them. These are the hierarchical heavy hitters of Cormode
/// and others (2003).
class PrefixCounter {
 public:
  struct Prefix {
    std::string text;            // ends with a dot
    std::uint64_t keys = 0;      // all that start with `text`
    std::uint64_t own_keys = 0;  // those of them that no longer qualifying prefix has
  };

  /// A prefix qualifies if it has at least `min_keys` keys of its own.
  explicit PrefixCounter(std::uint64_t min_keys) : min_keys_(min_keys) {}

  /// Requires that `key` sorts after last_key().
  void add(std::string_view key);
  const std::string& last_key() const { return last_key_; }
  /// Returns the qualifying prefixes, starting with the one that has the most keys of its own.
  std::vector<Prefix> finish();

 private:
  /// A prefix of `last_key_`.
  struct Level {
    std::size_t length = 0;
    std::uint64_t keys = 0;
    std::uint64_t own_keys = 0;
  };

  /// Ends the levels that are longer than `length`.
  void end_levels(std::size_t length);

  std::uint64_t min_keys_;
  std::string last_key_;
  std::vector<Level> levels_ = std::vector<Level>(1);  // starts with the empty prefix
  std::vector<Prefix> found_;
};

}  // namespace segue::node
