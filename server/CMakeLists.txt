# Subfolders, lowest layer first. scripts/check_layers.sh enforces the order.
set(layers container)

segue_library(segue_server_core LIBRARIES segue_node_core segue_router_core COLD container)
segue_program(segue-server segue_server_core segue_allocator)
