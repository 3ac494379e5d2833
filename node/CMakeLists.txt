# Subfolders, lowest layer first. scripts/check_layers.sh enforces the order.
set(layers base base/peer
           queues/dedupe queues/messages queues/consumer queues
           shards/log shards shards/paging shards/retention shards/delivery shards/dead_letter shards/host
           catalog/last_start catalog
           cluster/history cluster/transfer cluster/single_copy cluster/replication cluster/placement cluster/etcd
           tools)

segue_library(segue_node_core LIBRARIES segue_common segue_storage segue_service segue_http_client
  COLD catalog cluster/history cluster/transfer cluster/single_copy cluster/placement cluster/etcd tools
       node node_snapshot program startup_policy)
target_compile_options(segue_node_core PRIVATE ${SEGUE_LARGE_UNIT_OPTIONS})
segue_program(segue-node segue_node_core segue_allocator)
