# Each <name>_fuzz.cc defines LLVMFuzzerTestOneInput and has its seed inputs in corpus/<name>.
# With SEGUE_FUZZ, each is a program that is linked with libFuzzer. Otherwise the test fuzz/<name> replays the corpus.
file(GLOB names CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *_fuzz.cc)
list(TRANSFORM names REPLACE "_fuzz\\.cc$" "")
# The rest of the CLI would only lengthen the build.
set(export_format ${CMAKE_SOURCE_DIR}/cli/messages/export_format.cc)

if(SEGUE_FUZZ)
  foreach(name ${names})
    add_executable(${name}_fuzz ${name}_fuzz.cc)
    # The node and the router each take minutes to compile, so a target links only one of them.
    if(name MATCHES "^(checkpoint|peer_frame|segment|wal)$")
      target_link_libraries(${name}_fuzz PRIVATE segue_node_core segue_options)
    else()
      target_link_libraries(${name}_fuzz PRIVATE segue_router_core segue_options)
    endif()
    target_link_options(${name}_fuzz PRIVATE -fsanitize=fuzzer)
  endforeach()
  target_sources(export_fuzz PRIVATE ${export_format})
  return()
endif()

# One program replays all targets, because compiling their headers for each of them would take minutes. File-local
# names must therefore be unique within this folder.
set(includes "")
set(entries "")
foreach(name ${names})
  string(APPEND includes "#define LLVMFuzzerTestOneInput fuzz_${name}\n"
    "#include \"tests/fuzz/${name}_fuzz.cc\"\n#undef LLVMFuzzerTestOneInput\n")
  string(APPEND entries "    {\"${name}\", fuzz_${name}},\n")
  add_test(NAME fuzz/${name} COMMAND segue_fuzz_replay ${name} ${CMAKE_CURRENT_SOURCE_DIR}/corpus/${name})
endforeach()
file(CONFIGURE OUTPUT replay_targets.cc @ONLY CONTENT [[
#include "tests/fuzz/replay_targets.h"
@includes@
segue::fuzz::Targets segue::fuzz::all_targets() {
  return {
@entries@  };
}
]])
add_executable(segue_fuzz_replay replay_main.cc ${CMAKE_CURRENT_BINARY_DIR}/replay_targets.cc ${export_format})
target_link_libraries(segue_fuzz_replay PRIVATE segue_node_core segue_router_core segue_options)
# Only a replay can afford this, because the linker prefers the program's copy of each inline function.
target_compile_options(segue_fuzz_replay PRIVATE -O0)
set_target_properties(segue_fuzz_replay PROPERTIES UNITY_BUILD OFF)
