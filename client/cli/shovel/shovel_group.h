#pragma once

#include <functional>
#include <list>
#include <string>
#include <utility>

#include "client/cli/shovel/shovel.h"
#include "client/cli/terminal/console.h"

namespace segue::cli {

/// Runs the shovels of one command, and prints their progress and their results. Not thread-safe.
class ShovelGroup {
 public:
  explicit ShovelGroup(Console& console) : console_(console) {}

  /// Starts as many shovels as the routes need. `options.log` is ignored.
  void start(Shovel::Options options);
  /// Waits until all shovels have finished. An interrupt stops them, and a second one ends the
  /// process. `on_second` runs once per second until then.
  void wait(const std::function<void()>& on_second = {});
  /// Prints the counts and problems of each queue. Returns the exit code for them. With
  /// `must_be_unused`, another consumer at the source is a problem.
  int print_results(bool must_be_unused) const;
  /// Returns the counts in Prometheus's text format.
  std::string metrics() const;

 private:
  struct Member {
    explicit Member(Shovel::Options options)
        : vhost(options.source.path), shovel(std::move(options)) {}
    const std::string vhost;
    Shovel shovel;
  };

  Console& console_;
  std::list<Member> members_;
};

/// Returns a usage error if a route would publish into the queue that it consumes.
Status check_not_circular(const Shovel::Options& options);

}  // namespace segue::cli
