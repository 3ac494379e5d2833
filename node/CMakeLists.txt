# Subfolders, lowest layer first. scripts/check_layers.sh enforces the order.
set(layers base peer dedupe log messages consumer queue shard paging retention delivery dead_letter
           host history catalog transfer single_copy replication placement etcd tools)

segue_library(segue_node_core LIBRARIES segue_common segue_storage segue_metrics CURL::libcurl
  COLD history catalog transfer single_copy placement etcd tools node node_snapshot program startup_policy)
segue_program(segue-node segue_node_core)
