#pragma once

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "cli/connection/session.h"
#include "cli/terminal/table_output.h"

namespace segue::cli {

/// Base class of the commands that list objects of one virtual host, or with --all-vhosts of every
/// virtual host that the user may see. Prints a table, or a JSON array.
class ListCommand : public SessionCommand {
 protected:
  explicit ListCommand(std::vector<Table::Column> columns) : columns_(std::move(columns)) {}

  /// Adds the options --all-vhosts and --json.
  void declare_listing(OptionTable& options);
  /// Adds the objects of `vhost_` to `objects_` if `json_` is set, and otherwise calls add_row()
  /// for each. Prints any errors and returns an exit code.
  virtual int collect(Console& console, client::Connection& connection) = 0;
  /// Adds a row. A table that has only built-in objects counts as empty.
  void add_row(std::vector<std::string> cells, bool is_built_in = false);

  std::string vhost_;  // the virtual host that is being listed
  std::vector<std::string> objects_;
  bool names_ = false;  // set by a command that prints bare names instead of the table

 private:
  int run_with(Console& console, client::Connection& connection) final;
  /// Calls collect() in each virtual host, and continues after a refusal.
  int collect_all(Console& console, client::Connection& connection);

  std::vector<Table::Column> columns_;
  std::optional<Table> table_;
  bool all_vhosts_ = false;
};

}  // namespace segue::cli
