#pragma once

#include <string>

#include "segue/delivery.h"
#include "tests/conformance/outcome.h"

namespace segue::conformance {

/// Adds a test program's prefix to its queue and exchange names, and removes it again. The prefix
/// lets several programs share one cluster.
class Names {
 public:
  explicit Names(std::string prefix) : prefix_(std::move(prefix)) {}

  const std::string& prefix() const { return prefix_; }
  /// Adds the prefix to queue and exchange names. Leaves other strings unchanged.
  std::string qualify(const std::string& name) const;
  Table qualify(const Table& table) const;
  /// Removes the prefix, if present.
  std::string unqualify(const std::string& name) const;
  /// Rewrites a policy pattern so that it matches only names with the prefix.
  std::string qualify_pattern(const std::string& pattern) const;
  std::string unqualify_pattern(const std::string& pattern) const;
  Table unqualify(const Table& table) const;

  ObservedMessage seen(const client::MessageHeader& header, std::string_view body) const;
  ObservedMessage seen(const client::Delivery& delivery) const;

 private:
  std::vector<Death> deaths_in(const Table& headers) const;
  std::string death_in(const Table& headers, const std::string& which) const;

  std::string prefix_;
};

}  // namespace segue::conformance
