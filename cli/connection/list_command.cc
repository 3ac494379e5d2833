#include "cli/connection/list_command.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "cli/connection/listings.h"
#include "cli/terminal/exit_codes.h"

namespace segue::cli {

void ListCommand::declare_listing(OptionTable& options) {
  options.flag(all_vhosts_, {"all-vhosts", 0, "", "list all virtual hosts that the user may see"});
  options.exclusive("all-vhosts", "names");
  declare_json(options, "print a JSON array");
}

void ListCommand::add_row(std::vector<std::string> cells, bool is_built_in) {
  if (all_vhosts_) cells.insert(cells.begin(), vhost_);
  table_->add(std::move(cells));
  if (!is_built_in) found_nothing_ = false;
}

int ListCommand::run_with(Console& console, client::Connection& connection) {
  if (all_vhosts_) columns_.insert(columns_.begin(), Table::Column{"VHOST"});
  table_.emplace(columns_);
  vhost_ = session_options_.home();
  found_nothing_ = !all_vhosts_ && !json_ && !names_;  // Scripts need no advice.
  const int code = all_vhosts_ ? collect_all(console, connection) : collect(console, connection);
  const bool is_partial = all_vhosts_ && code == kExitRefused;
  if (code != kExitOk && !is_partial) {
    found_nothing_ = false;
  } else if (json_) {
    console.write(fmt::format("[{}]\n", fmt::join(objects_, ",")));
  } else if (!names_) {
    console.write(table_->text());
  }
  return code;
}

int ListCommand::collect_all(Console& console, client::Connection& connection) {
  const auto vhosts = list_all<v1::VhostDescription>(connection, each_vhost, OnlyName());
  if (!vhosts) return report(console, "list the virtual hosts", vhosts.error());
  int result = kExitOk;
  for (const v1::VhostDescription& vhost : *vhosts) {
    if (console.stop_requested()) return kExitInterrupted;
    vhost_ = vhost.definition().name();
    SessionOptions options = session_options_;
    options.vhost = vhost_;
    int code = kExitOk;
    if (vhost_ == session_options_.home()) {
      code = collect(console, connection);
    } else if (auto other = open_session(console, options, code, {}, stalls_)) {
      code = collect(console, *other);
    }
    if (code == kExitOk) continue;
    if (code != kExitRefused) return code;
    result = fail(console, "the list lacks virtual host " + in_quotes(vhost_), code);
  }
  return result;
}

}  // namespace segue::cli
