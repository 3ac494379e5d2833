#include "cli/commands/commands.h"

namespace segue::cli {

namespace {

std::vector<CommandEntry> all_commands() {
  struct Task {
    const char* heading;
    std::vector<std::vector<CommandEntry>> commands;
  };
  const Task tasks[] = {
      {"Publish and consume messages",
       {
           {publish_command(), consume_command(), get_command(), request_command()},
           {browse_command(), move_command()},
           {export_command(), import_command()},
       }},
      {"Manage queues and routing",
       {
           queue_commands(),
           {cancel_delayed_command()},
           exchange_commands(),
           binding_commands(),
           policy_commands(),
           position_commands(),
           definitions_commands(),
       }},
      {"Manage access", {vhost_commands(), user_commands()}},
      {"Monitor and troubleshoot",
       {
           {status_command(), top_command()},
           history_commands(),
           {route_command(), trace_command()},
           connection_commands(),
           mqtt_commands(),
       }},
      {"Set up and operate a cluster",
       {
           {up_command()},
           setup_commands(),
           {cluster_apply_command(), cluster_recover_command()},
           node_commands(),
           {router_remove_command()},
           shard_commands(),
           {force_leader_command(), discard_copies_command(), rebalance_command()},
           {keygen_command()},
       }},
      {"Back up and maintain storage",
       {backup_commands(), {check_command(), segments_command()}, gc_commands()}},
      {"Migrate between brokers", {{migrate_command(), shovel_command()}}},
      {"Other commands", {{bench_command(), completion_command()}}},
  };
  std::vector<CommandEntry> all;
  for (const Task& task : tasks) {
    for (const auto& commands : task.commands) {
      for (const CommandEntry& entry : commands) all.emplace_back(entry).task = task.heading;
    }
  }
  return all;
}

}  // namespace

const std::vector<CommandEntry>& command_table() {
  static const std::vector<CommandEntry> table = all_commands();
  return table;
}

}  // namespace segue::cli
