# README.md describes the programs.
add_custom_target(segue_benchmarks)

# segue_benchmark(NAME [FOLDER folder] LIBRARIES library...) builds NAME.cc and the sources in FOLDER.
function(segue_benchmark name)
  cmake_parse_arguments(arg "" FOLDER LIBRARIES ${ARGN})
  if(arg_FOLDER)
    file(GLOB sources CONFIGURE_DEPENDS ${arg_FOLDER}/*.cc)
  endif()
  add_executable(${name} ${name}.cc ${sources})
  target_link_libraries(${name} PRIVATE ${arg_LIBRARIES} segue_options)
  add_dependencies(segue_benchmarks ${name})
endfunction()

segue_benchmark(broker_matrix FOLDER matrix LIBRARIES segue_cli_core)
segue_benchmark(pipeline_ceiling FOLDER ceiling LIBRARIES segue_cli_core)
segue_benchmark(mqtt_load)

# Only the benchmarks that run other brokers install their client libraries.
pkg_check_modules(peer_clients QUIET IMPORTED_TARGET librabbitmq libnats hiredis)
# Debian's pkg-config file for Qpid Proton names directories that do not exist.
find_library(SEGUE_QPID_PROTON qpid-proton)
if(peer_clients_FOUND AND SEGUE_QPID_PROTON)
  segue_benchmark(peer_load FOLDER peers LIBRARIES segue_client segue_common PkgConfig::peer_clients
    ${SEGUE_QPID_PROTON})
endif()
