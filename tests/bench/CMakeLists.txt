# README.md describes the programs.
add_custom_target(segue_benchmarks)

# segue_benchmark(NAME FOLDER folder LIBRARIES library...) builds NAME.cc and the sources in FOLDER.
function(segue_benchmark name)
  cmake_parse_arguments(arg "" FOLDER LIBRARIES ${ARGN})
  file(GLOB sources CONFIGURE_DEPENDS ${arg_FOLDER}/*.cc)
  add_executable(${name} ${name}.cc ${sources})
  target_link_libraries(${name} PRIVATE ${arg_LIBRARIES} segue_options)
  add_dependencies(segue_benchmarks ${name})
endfunction()

segue_benchmark(broker_matrix FOLDER matrix LIBRARIES segue_cli_core)
segue_benchmark(peer_load FOLDER peers LIBRARIES segue_client segue_common PkgConfig::RABBITMQ)
