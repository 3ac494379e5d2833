# Subfolders, lowest layer first. scripts/check_layers.sh enforces the order.
set(layers terminal args connection messages admin local_cluster load commands)

segue_library(segue_cli_core LIBRARIES segue_client COLD args connection admin local_cluster commands)
segue_program(segue segue_cli_core)
