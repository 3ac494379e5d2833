# Subfolders, lowest layer first. scripts/check_layers.sh enforces the order.
set(layers base nodes session catalog login publish delivery memory requests lifecycle zmq)

segue_library(segue_router_core LIBRARIES segue_common segue_http)
segue_program(segue-router segue_router_core)
