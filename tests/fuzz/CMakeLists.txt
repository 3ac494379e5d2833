# Each <name>_fuzz.cc defines LLVMFuzzerTestOneInput and has its seed inputs in corpus/<name>.
# With SEGUE_FUZZ it is linked with libFuzzer. Otherwise the test fuzz/<name> replays the corpus once.
add_custom_target(segue_fuzz)
add_library(segue_fuzz_replay OBJECT replay_main.cc)
target_link_libraries(segue_fuzz_replay PRIVATE segue_options)
file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*_fuzz.cc)
foreach(source ${sources})
  get_filename_component(target ${source} NAME_WE)
  string(REGEX REPLACE "_fuzz$" "" name ${target})
  add_executable(${target} ${source})
  # The node and the router each take minutes to compile, so a target links only one of them.
  if(name MATCHES "^(checkpoint|peer_frame|segment|wal)$")
    target_link_libraries(${target} PRIVATE segue_node_core segue_options)
  else()
    target_link_libraries(${target} PRIVATE segue_router_core segue_options)
  endif()
  add_dependencies(segue_fuzz ${target})
  if(SEGUE_FUZZ)
    target_link_options(${target} PRIVATE -fsanitize=fuzzer)
  else()
    # Only a replay can afford this, because the linker prefers the target's copy of each inline function.
    target_compile_options(${target} PRIVATE -O0)
    target_link_libraries(${target} PRIVATE segue_fuzz_replay)
    add_test(NAME fuzz/${name} COMMAND ${target} ${CMAKE_CURRENT_SOURCE_DIR}/corpus/${name})
  endif()
endforeach()
# The rest of the CLI would only lengthen the build.
target_sources(export_fuzz PRIVATE ${CMAKE_SOURCE_DIR}/cli/messages/export_format.cc)
