#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "common/base/random.h"
#include "tests/conformance/program.h"

namespace segue::conformance {

/// Generates test programs: random sequences of broker operations. The result depends only on the
/// seed and the options.
class Generator {
 public:
  struct Options {
    /// Number of operations after the initial declarations.
    int operations = 40;
    /// Whether nodes and routers are killed.
    bool restarts = false;
  };
  Generator(std::uint64_t seed, const Options& options) : random_(seed), options_(options) {}

  Program program();

 private:
  bool one_in(std::uint64_t n) { return random_.below(n) == 0; }
  int number(int min, int max) {
    return min + static_cast<int>(random_.below(static_cast<std::uint64_t>(max - min + 1)));
  }
  template <typename T>
  T any_of(std::initializer_list<T> values) {
    return *(values.begin() + random_.below(values.size()));
  }
  int session() { return one_in(3) ? 1 : 0; }
  /// These return a random name, usually one that the program has declared.
  std::string queue();
  std::string exchange();
  std::string key();
  Table headers();

  Operation operation();
  Operation declare_exchange();
  Operation declare_queue();
  Operation update_queue();
  Operation bind();
  Operation publish();
  Operation consume();
  Operation settle();
  Operation set_policy();
  void add_death(Program& program);
  Table queue_arguments();
  void add_limits(Table& arguments);
  void add_back_off(Table& arguments);
  void add_invalid_argument(Table& arguments);

  SeededRandom random_;
  const Options options_;
  // The latest declaration of each name, used to generate redeclarations.
  std::map<std::string, DeclareQueue> queues_;
  std::map<std::string, DeclareExchange> exchanges_;
};

}  // namespace segue::conformance
