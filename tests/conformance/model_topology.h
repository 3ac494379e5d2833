#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "tests/conformance/outcome.h"
#include "tests/conformance/program.h"

namespace segue::conformance {

/// The model's exchanges and bindings (rules 8 to 12 of docs/reference/semantics/).
class ModelTopology {
 public:
  using Errors = std::set<ErrorCode>;

  struct Binding {
    std::string exchange;
    std::string to;
    std::string key;
    Table arguments;

    bool operator==(const Binding&) const = default;
  };

  Errors declare(const DeclareExchange& wanted);
  Errors remove(const DeleteExchange& wanted);
  /// Adds a binding. `target_exists` is used only if the target is a queue.
  Errors bind(const Bind& wanted, bool target_exists);
  Errors unbind(const Bind& wanted);
  /// Removes the bindings to a deleted queue.
  void forget_queue(const std::string& queue);
  /// Sets the alternate exchanges assigned by policies. An exchange's own argument takes
  /// precedence. Returns true if the assignment changed.
  bool set_alternates(std::map<std::string, std::string> by_policy);

  /// Returns the queues that receive `message`, or nullopt if a consistent-hash exchange makes the
  /// result unpredictable.
  std::optional<std::set<std::string>> route(const ObservedMessage& message,
                                             const std::set<std::string>& queues) const;

  const std::map<std::string, DeclareExchange>& exchanges() const { return exchanges_; }
  const std::vector<Binding>& bindings() const { return bindings_; }

 private:
  std::optional<std::set<std::string>> matches(const DeclareExchange& exchange,
                                               const ObservedMessage& message) const;
  std::string alternate_of(const DeclareExchange& exchange) const;
  void delete_exchange(const std::string& name);
  /// Deletes each named exchange that is auto-delete and has no outgoing bindings left.
  void delete_if_unbound(const std::set<std::string>& names);
  /// Deletes the bindings that satisfy `predicate` and returns their source exchanges.
  template <typename Predicate>
  std::set<std::string> erase_bindings(Predicate predicate);

  std::map<std::string, DeclareExchange> exchanges_;
  // Maps an exchange's name to the alternate exchange that a policy assigns to it.
  std::map<std::string, std::string> alternates_;
  std::vector<Binding> bindings_;
};

}  // namespace segue::conformance
