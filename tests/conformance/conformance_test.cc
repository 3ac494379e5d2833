// Runs random programs of client operations on a real cluster and compares the results with a model
// of docs/reference/semantics/.
//
// SEGUE_CONFORMANCE_SEED replays one program. SEGUE_CONFORMANCE_PROGRAMS sets the number of
// consecutive seeds to run. SEGUE_TEST_EFFORT multiplies the default number.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <memory>
#include <optional>
#include <string>

#include "tests/conformance/driver.h"
#include "tests/conformance/generator.h"
#include "tests/conformance/shared_cluster.h"
#include "tests/conformance/shrink.h"
#include "tests/fakes/sanitized.h"

namespace segue::conformance {
namespace {

constexpr std::uint64_t kSlower = kSanitized ? 10 : 1;

/// Maximum number of attempts to reduce a failing test program to a shorter one that still fails.
constexpr int kShrinkAttempts = 250;

std::optional<std::uint64_t> number_in_environment(const char* name) {
  const char* const text = std::getenv(name);
  if (text == nullptr) return std::nullopt;
  return std::strtoull(text, nullptr, 10);
}

class Conformance : public ::testing::Test {
 protected:
  struct Counterexample {
    std::uint64_t seed = 0;
    Program program;
    std::string difference;
  };

  SharedCluster& shared_cluster() {
    if (!shared_cluster_) {
      shared_cluster_ = std::make_unique<SharedCluster>(yaml_);
      EXPECT_TRUE(shared_cluster_->start()) << shared_cluster_->cluster().logs();
    }
    return *shared_cluster_;
  }

  std::string run(const Program& program, InjectedBug bug = InjectedBug::kNone,
                  std::chrono::milliseconds timeout = std::chrono::seconds(20)) {
    Driver driver(shared_cluster(), "p" + std::to_string(++programs_) + "-",
                  {bug, timeout, "", {}});
    std::string difference = driver.run(program);
    performed_ += driver.performed();
    return difference;
  }

  /// Runs the programs generated from `count` seeds starting at `first`. Returns a minimized form
  /// of the first one that fails.
  std::optional<Counterexample> search(std::uint64_t first, std::uint64_t count,
                                       const Generator::Options& options) {
    for (std::uint64_t seed = first; seed < first + count; ++seed) {
      Counterexample found{seed, Generator(seed, options).program(), ""};
      found.difference = run(found.program);
      if (found.difference.empty()) continue;
      const auto fails = [&](const Program& program) {
        return !run(program, InjectedBug::kNone, std::chrono::seconds(4)).empty();
      };
      found.program = shrink(found.program, fails, kShrinkAttempts);
      const std::string again = run(found.program, InjectedBug::kNone, std::chrono::seconds(4));
      if (!again.empty()) found.difference = again;
      return found;
    }
    return std::nullopt;
  }

  /// Interleaves two programs, each in its own virtual host. Returns the first mismatch, if any.
  std::string run_interleaved(const Program& one, const Program& other) {
    const std::string prefix = "p" + std::to_string(++programs_) + "-";
    Driver default_driver(shared_cluster(), prefix, {});
    Driver vhost_driver(shared_cluster(), prefix, {.vhost = prefix + "vhost", .max_queues = 3});
    const auto step = [](Driver& driver, const Program& program, std::size_t i) {
      const std::string difference = i < program.size() ? driver.step(program[i]) : "";
      return difference.empty() ? "" : difference + "the program:\n" + to_text(program);
    };
    for (std::size_t i = 0; i < std::max(one.size(), other.size()); ++i) {
      if (std::string difference = step(default_driver, one, i); !difference.empty())
        return difference;
      if (std::string difference = step(vhost_driver, other, i); !difference.empty())
        return difference;
    }
    std::string difference = default_driver.finish() + vhost_driver.finish();
    performed_ += default_driver.performed() + vhost_driver.performed();
    return difference;
  }

  /// Returns the first seed to run.
  static std::uint64_t first() {
    return number_in_environment("SEGUE_CONFORMANCE_SEED").value_or(1);
  }
  static std::uint64_t count_of(std::uint64_t default_count) {
    const auto only = number_in_environment("SEGUE_CONFORMANCE_SEED");
    const std::uint64_t effort =
        std::max<std::uint64_t>(1, number_in_environment("SEGUE_TEST_EFFORT").value_or(1));
    const std::uint64_t count =
        number_in_environment("SEGUE_CONFORMANCE_PROGRAMS")
            .value_or(only ? 1 : std::max<std::uint64_t>(1, default_count * effort / kSlower));
    std::printf("seeds %llu to %llu\n", static_cast<unsigned long long>(first()),
                static_cast<unsigned long long>(first() + count - 1));
    std::fflush(stdout);
    return count;
  }

  /// Expects every generated program to match the model.
  void expect_conformance(std::uint64_t default_count, const Generator::Options& options) {
    const auto found = search(first(), count_of(default_count), options);
    if (found) {
      ADD_FAILURE() << "SEGUE_CONFORMANCE_SEED=" << found->seed << ": " << found->difference
                    << "the program, shortened:\n"
                    << to_text(found->program) << shared_cluster().cluster().logs();
    }
    std::printf("%d operations\n", performed_);
  }

  /// Additional settings for the cluster, which starts with the first program.
  std::string yaml_;

 private:
  std::unique_ptr<SharedCluster> shared_cluster_;
  int programs_ = 0;
  int performed_ = 0;
};

TEST_F(Conformance, RandomProgramsMatchTheModel) {
  expect_conformance(24, {.operations = 40, .restarts = false});
}

TEST_F(Conformance, RandomProgramsMatchTheModelAcrossKills) {
  // The model does not track time, so the jobs of a killed router must not wait for a claim.
  yaml_ = "timeouts: {claim_grace: 0s, reconnect_min: 5ms, reconnect_max: 50ms}\n";
  expect_conformance(2, {.operations = 40, .restarts = true});
}

/// Returns true if `bug` changes the model's predictions for `program`.
bool exposes(InjectedBug bug, const Program& program) {
  Model wrong(bug);
  Model right;
  for (const Operation& operation : program) {
    Model next = wrong;
    const auto predicted = next.apply(operation);
    if (!predicted) continue;
    wrong = std::move(next);
    const auto correct = right.apply(operation);
    if (!correct) return false;
    if (!fits(*predicted, *correct) || wrong.delivered().size() != right.delivered().size())
      return true;
    for (std::size_t i = 0; i < wrong.delivered().size(); ++i) {
      if (!fits(wrong.delivered()[i].seen, right.delivered()[i].seen)) return true;
    }
  }
  return false;
}

// Runs two random programs with the same queue and exchange names in different virtual hosts.
TEST_F(Conformance, VirtualHostsAreIsolated) {
  const std::uint64_t end = first() + count_of(4);
  for (std::uint64_t seed = first(); seed < end; ++seed) {
    const Program one = Generator(2 * seed, {.operations = 40, .restarts = false}).program();
    const Program other = Generator(2 * seed + 1, {.operations = 40, .restarts = false}).program();
    const std::string difference = run_interleaved(one, other);
    if (difference.empty()) continue;
    ADD_FAILURE() << "SEGUE_CONFORMANCE_SEED=" << seed << ": " << difference
                  << shared_cluster().cluster().logs();
    return;
  }
}

// Tests the harness: a bug injected into the model must be detected and shrunk to a few operations.
// For speed, the search and the shrinking compare two models without using the cluster.
class WrongModel : public Conformance, public ::testing::WithParamInterface<InjectedBug> {};
INSTANTIATE_TEST_SUITE_P(
    All, WrongModel,
    ::testing::Values(InjectedBug::kPurgeCountsUnacked, InjectedBug::kRequeuedGoLast,
                      InjectedBug::kNewestAreDropped, InjectedBug::kGroupsAreForgotten,
                      InjectedBug::kPoliciesOverrideArguments, InjectedBug::kDelayedCanBePurged,
                      InjectedBug::kDuplicatesAreAccepted, InjectedBug::kRetriesSkipBackoff));

TEST_P(WrongModel, IsFoundAndShrunk) {
  Program program;
  for (std::uint64_t seed = 1; seed < 3000 && !exposes(GetParam(), program); ++seed) {
    program = Generator(seed, {.operations = 40, .restarts = false}).program();
  }
  ASSERT_TRUE(exposes(GetParam(), program));
  // The buggy model may predict an event that never happens, so do not wait long.
  constexpr std::chrono::milliseconds kShortTimeout{500};
  EXPECT_NE(run(program, GetParam(), kShortTimeout), "") << to_text(program);
  const auto fails = [&](const Program& candidate) { return exposes(GetParam(), candidate); };
  program = shrink(program, fails, 5000);
  // Shrinking must reduce the original 40 or more operations to at most 10.
  EXPECT_LE(program.size(), 10u) << to_text(program);
  EXPECT_NE(run(program, GetParam(), kShortTimeout), "") << to_text(program);
  EXPECT_EQ(run(program), "") << to_text(program);
}

}  // namespace
}  // namespace segue::conformance
