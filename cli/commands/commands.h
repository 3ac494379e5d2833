#pragma once

#include "cli/args/command.h"

namespace segue::cli {

// Each function returns one row of the command table, or the rows of a group of commands.

CommandEntry up_command();
std::vector<CommandEntry> setup_commands();
CommandEntry status_command();
CommandEntry top_command();
std::vector<CommandEntry> history_commands();
CommandEntry route_command();
CommandEntry trace_command();
std::vector<CommandEntry> connection_commands();
std::vector<CommandEntry> mqtt_commands();
std::vector<CommandEntry> node_commands();
CommandEntry router_remove_command();
std::vector<CommandEntry> shard_commands();
CommandEntry force_leader_command();
CommandEntry discard_copies_command();
CommandEntry rebalance_command();
CommandEntry cluster_apply_command();
CommandEntry cluster_recover_command();
std::vector<CommandEntry> queue_commands();
CommandEntry purge_command();
CommandEntry retry_command();
CommandEntry cancel_delayed_command();
std::vector<CommandEntry> position_commands();
std::vector<CommandEntry> exchange_commands();
std::vector<CommandEntry> binding_commands();
std::vector<CommandEntry> policy_commands();
std::vector<CommandEntry> vhost_commands();
std::vector<CommandEntry> user_commands();
CommandEntry keygen_command();
CommandEntry publish_command();
CommandEntry consume_command();
CommandEntry get_command();
CommandEntry request_command();
CommandEntry browse_command();
CommandEntry move_command();
std::vector<CommandEntry> definitions_commands();
CommandEntry migrate_command();
CommandEntry shovel_command();
CommandEntry segments_command();
std::vector<CommandEntry> gc_commands();
CommandEntry bench_command();
CommandEntry export_command();
CommandEntry import_command();
CommandEntry check_command();
std::vector<CommandEntry> backup_commands();
CommandEntry completion_command();

}  // namespace segue::cli
