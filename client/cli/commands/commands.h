#pragma once

#include "client/cli/args/command.h"

namespace segue::cli {

// Each function returns one row of the command table.

CommandEntry up_command();
CommandEntry status_command();
CommandEntry top_command();
CommandEntry connection_list_command();
CommandEntry connection_close_command();
CommandEntry consumer_list_command();
CommandEntry node_add_command();
CommandEntry node_list_command();
CommandEntry node_drain_command();
CommandEntry node_remove_command();
CommandEntry shard_list_command();
CommandEntry shard_move_command();
CommandEntry force_leader_command();
CommandEntry rebalance_command();
CommandEntry cluster_apply_command();
CommandEntry cluster_recover_command();
CommandEntry queue_declare_command();
CommandEntry queue_list_command();
CommandEntry queue_show_command();
CommandEntry queue_delete_command();
CommandEntry cancel_delayed_command();
CommandEntry exchange_declare_command();
CommandEntry exchange_list_command();
CommandEntry exchange_delete_command();
CommandEntry binding_create_command();
CommandEntry binding_list_command();
CommandEntry binding_delete_command();
CommandEntry policy_set_command();
CommandEntry policy_list_command();
CommandEntry policy_delete_command();
CommandEntry vhost_create_command();
CommandEntry vhost_list_command();
CommandEntry vhost_show_command();
CommandEntry vhost_delete_command();
CommandEntry user_create_command();
/// Returns the entry for "user list" or its alias "permission list".
CommandEntry user_list_command(std::string path);
CommandEntry user_change_command();
CommandEntry user_delete_command();
CommandEntry user_hash_command();
CommandEntry permission_set_command();
CommandEntry permission_delete_command();
CommandEntry keygen_command();
CommandEntry publish_command();
CommandEntry consume_command();
CommandEntry get_command();
CommandEntry request_command();
CommandEntry browse_command();
CommandEntry move_command();
/// Returns the entry for "purge" or its alias "queue purge".
CommandEntry purge_command(std::string path);
CommandEntry definitions_export_command();
CommandEntry definitions_import_command();
CommandEntry definitions_diff_command();
CommandEntry segments_command();
CommandEntry gc_status_command();
CommandEntry gc_run_command();
CommandEntry gc_pause_command();
CommandEntry gc_resume_command();
CommandEntry bench_command();
CommandEntry export_command();
CommandEntry import_command();
CommandEntry check_command();
CommandEntry backup_command();
CommandEntry restore_command();
CommandEntry completion_command();

}  // namespace segue::cli
