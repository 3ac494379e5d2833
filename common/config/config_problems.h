#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"
#include "common/base/utf8.h"

namespace segue {

/// A 1-based position in a configuration file.
struct ConfigPosition {
  int line = 1;
  int column = 1;
};

/// Collects the errors in one configuration file and reports them in line order.
class ConfigProblems {
 public:
  /// `file_name` is printed before each error, unless it is empty.
  explicit ConfigProblems(std::string_view file_name) : file_name_(file_name) {}

  /// Records an error at `position`.
  void add(ConfigPosition position, std::string text);
  /// Records an error in the value of the key `path`.
  void add(ConfigPosition position, std::string_view path, std::string_view text);

  bool empty() const { return problems_.empty(); }
  /// Returns INVALID_CONFIG with one line per error, or OK if there are none.
  Status to_status() const;

 private:
  // Maximum number of errors that to_status() lists. The rest are only counted.
  static constexpr std::size_t kMaxShown = 50;

  struct Problem {
    ConfigPosition position;
    std::string text;
  };

  std::string file_name_;
  std::vector<Problem> problems_;
  std::size_t left_out_ = 0;
};

}  // namespace segue
