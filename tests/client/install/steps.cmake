# Runs a command, and fails with its output unless it succeeds.
function(step)
  execute_process(COMMAND ${ARGN} RESULT_VARIABLE failed OUTPUT_VARIABLE output ERROR_VARIABLE output)
  if(failed)
    message(FATAL_ERROR "failed (${failed}): ${ARGN}\n${output}")
  endif()
endfunction()

# Builds the program `example` with the flags from the pkg-config module that is installed in WORK_DIR/prefix.
function(build_with_pkg_config module example)
  set(ENV{PKG_CONFIG_PATH} ${WORK_DIR}/prefix/lib/pkgconfig)
  step(sh -c "\"$@\" $(pkg-config --cflags --libs ${module})" sh
       ${CXX_COMPILER} -std=c++20 ${EXAMPLES_DIR}/${example}.cc -o ${WORK_DIR}/${example})
endfunction()

# Fails unless the programs in the Ninja build `directory` link exactly the shared libraries that follow it, which
# must be in alphabetical order. The documentation lists the same libraries.
function(expect_linked_libraries directory)
  file(STRINGS ${directory}/build.ninja lines REGEX "^ *LINK_LIBRARIES =")
  string(REGEX MATCHALL "/lib[^/ ]+\\.so| -l[^ ;]+" libraries "${lines}")
  list(TRANSFORM libraries REPLACE "^/lib(.+)\\.so$" "\\1")
  list(TRANSFORM libraries REPLACE "^ -l(.+)$" "\\1")
  list(REMOVE_ITEM libraries pthread)
  list(REMOVE_DUPLICATES libraries)
  list(SORT libraries)
  if(NOT "${libraries}" STREQUAL "${ARGN}")
    message(FATAL_ERROR "the examples link the libraries '${libraries}' instead of '${ARGN}'")
  endif()
endfunction()
