# Subfolders, lowest layer first. scripts/check_layers.sh enforces the order.
set(layers terminal args connection messages admin local_cluster setup load shovel migration commands)

segue_library(segue_cli_core LIBRARIES segue_client segue_common segue_http_client segue_http_server OpenSSL::SSL
  PkgConfig::RABBITMQ COLD args connection admin local_cluster setup migration commands)
# This code mostly waits for the router, and -Og compiles faster than -O1.
target_compile_options(segue_cli_core_cold PRIVATE $<$<CONFIG:RelWithDebInfo>:-Og>)
segue_program(segue segue_cli_core)
