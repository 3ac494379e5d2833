find_package(GTest REQUIRED)
find_package(rapidcheck REQUIRED)
include(GoogleTest)
include(slow_tests.cmake)

add_library(segue_test_options INTERFACE)
target_link_libraries(segue_test_options INTERFACE GTest::gtest_main GTest::gmock rapidcheck)
set(sanitized 0)
if(SEGUE_SANITIZE)
  set(sanitized 1)
endif()
target_compile_definitions(segue_test_options INTERFACE SEGUE_SANITIZED=${sanitized}
  SEGUE_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}" SEGUE_SOURCE_DIR="${CMAKE_SOURCE_DIR}"
  SEGUE_FAILING_SYNC="$<TARGET_FILE:segue_failing_sync>" SEGUE_FAILING_READS="$<TARGET_FILE:segue_failing_reads>")
if(SEGUE_SANITIZE MATCHES "undefined")
  # These checks are slow to compile and overlap with AddressSanitizer. The code under test keeps them.
  target_compile_options(segue_test_options INTERFACE -fno-sanitize=null,alignment,vptr,object-size,fuzzer-no-link)
endif()
if(CMAKE_BUILD_TYPE STREQUAL "RelWithDebInfo")
  # Tests compile faster without line numbers and function sections. GoogleTest still reports the line of a failure.
  target_compile_options(segue_test_options INTERFACE -g0 -fno-function-sections)
endif()

# Tests preload these libraries into a node to inject disk errors.
add_library(segue_failing_sync MODULE fakes/failing_sync.cc)
add_library(segue_failing_reads MODULE fakes/failing_reads.cc)

set(discovery NO_PRETTY_VALUES DISCOVERY_MODE PRE_TEST DISCOVERY_TIMEOUT 60)

# segue_tests(NAME LIBRARIES library... [SOURCES pattern...] [OPTIMIZE] [PROCESSES])
#
# Builds segue_NAME_tests from SOURCES, by default from all sources below the folder NAME. Test code is
# compiled without optimization unless OPTIMIZE is given. PROCESSES marks tests that run Segue's programs.
function(segue_tests name)
  cmake_parse_arguments(arg "OPTIMIZE;PROCESSES" "" "LIBRARIES;SOURCES" ${ARGN})
  if(NOT arg_SOURCES)
    set(arg_SOURCES ${name}/*.cc)
  endif()
  set(target segue_${name}_tests)
  add_executable(${target})
  foreach(pattern ${arg_SOURCES})
    file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${pattern})
    list(FILTER sources EXCLUDE REGEX "/client/scenario/[^/]*$")  # a program of its own
    if(NOT sources)
      message(FATAL_ERROR "no test source matches tests/${pattern}")
    endif()
    target_sources(${target} PRIVATE ${sources})
  endforeach()
  target_link_libraries(${target} PRIVATE ${arg_LIBRARIES} segue_options segue_test_options)
  target_compile_options(${target} PRIVATE $<$<NOT:$<CONFIG:Debug>>:$<IF:$<BOOL:${arg_OPTIMIZE}>,-O1,-O0>>)
  if(arg_PROCESSES)
    add_dependencies(${target} segue_programs segue_failing_sync segue_failing_reads)
  endif()
  list(JOIN slow_${name} ":" slow)
  gtest_discover_tests(${target} TEST_PREFIX ${name}/ ${discovery} TEST_FILTER "*-${slow}")
  if(slow)
    gtest_discover_tests(${target} TEST_PREFIX ${name}/ ${discovery} TEST_FILTER ${slow} PROPERTIES LABELS slow)
  endif()
endfunction()

segue_tests(common LIBRARIES segue_http_server segue_service)
segue_tests(storage LIBRARIES segue_common segue_embedded_queue OPTIMIZE)
segue_tests(node LIBRARIES segue_node_core)
segue_tests(router LIBRARIES segue_router_core)
segue_tests(simulation LIBRARIES segue_node_core segue_router_core OPTIMIZE)
segue_tests(client LIBRARIES segue_client segue_common)
segue_tests(cli LIBRARIES segue_cli_core)
foreach(name cluster semantics conformance guide)
  segue_tests(${name} LIBRARIES segue_client segue_common segue_http_client PROCESSES)
endforeach()
# The tutorial's example programs must be compiled like the library that they link.
target_compile_definitions(segue_guide_tests PRIVATE SEGUE_CXX="${CMAKE_CXX_COMPILER}"
  SEGUE_CXX_FLAGS="$<${sanitized}:-fsanitize=${SEGUE_SANITIZE}>")

# segue_pytest(NAME ARGUMENTS argument... [LABELS label...] [ENVIRONMENT NAME=value...])
#
# Adds a CTest test that runs pytest.
function(segue_pytest name)
  cmake_parse_arguments(arg "" "" "ARGUMENTS;LABELS;ENVIRONMENT" ${ARGN})
  list(APPEND arg_ENVIRONMENT SEGUE_BIN=${CMAKE_RUNTIME_OUTPUT_DIRECTORY} PYTHONDONTWRITEBYTECODE=1)
  add_test(NAME ${name} COMMAND /usr/bin/python3 -m pytest -q -rfEs -p no:cacheprovider ${arg_ARGUMENTS})
  set_tests_properties(${name} PROPERTIES ENVIRONMENT "${arg_ENVIRONMENT}" LABELS "${arg_LABELS}")
endfunction()

# segue_pytest_file(NAME FILE)
#
# Adds the tests of a Python file, divided by its markers `slow`. If the file's text has none that is recognized here,
# all its tests are in the default set, so that no test is ever left out.
function(segue_pytest_file name file)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${file})
  file(READ ${file} text)
  set(slow_file "\npytestmark = [^\n]*pytest\\.mark\\.slow")
  if(text MATCHES "${slow_file}\\(parts=([1-9])\\)")
    set(parts ${CMAKE_MATCH_1})
    foreach(part RANGE 1 ${parts})
      segue_pytest(${name}.${part} ARGUMENTS ${file} --part=${part}/${parts} LABELS slow)
      set_tests_properties(${name}.${part} PROPERTIES COST 60)  # long tests start first
    endforeach()
  elseif(text MATCHES "${slow_file}")
    segue_pytest(${name} ARGUMENTS ${file} LABELS slow)
  elseif(text MATCHES "pytest\\.mark\\.slow")
    segue_pytest(${name} ARGUMENTS ${file} -m "not slow")
    segue_pytest(${name}.slow ARGUMENTS ${file} -m slow LABELS slow)
  else()
    segue_pytest(${name} ARGUMENTS ${file})
  endif()
endfunction()

# These tests operate real processes from outside.
file(GLOB files CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} operations/*/test_*.py)
foreach(file ${files})
  string(REGEX REPLACE "\\.py$" "" name ${file})
  segue_pytest_file(${name} ${CMAKE_CURRENT_SOURCE_DIR}/${file})
endforeach()
# The broker must compute for several seconds within a deadline in these tests, so fewer others run beside them.
set_tests_properties(operations/queues/test_policies operations/security/test_logins PROPERTIES PROCESSORS 3 COST 90)

# segue_repeat_against_server(PREFIX PATTERN MARKERS)
#
# Adds the slow test PREFIX/protocols/NAME for each file operations/protocols/NAME.py that matches PATTERN. It runs the
# tests that the expression MARKERS selects against segue-server, and counts as skipped if there are none.
function(segue_repeat_against_server prefix pattern markers)
  file(GLOB files CONFIGURE_DEPENDS operations/protocols/${pattern})
  foreach(file ${files})
    get_filename_component(name ${file} NAME_WE)
    segue_pytest(${prefix}/protocols/${name} ARGUMENTS ${file} -m ${markers} LABELS slow
      ENVIRONMENT SEGUE_TEST_SINGLE_PROCESS=1)
    set_tests_properties(${prefix}/protocols/${name} PROPERTIES SKIP_RETURN_CODE 5)
  endforeach()
endfunction()

# The semantics, crash and AMQP tests also run against segue-server, except those that need several nodes or routers,
# or a router that outlives its node.
set(needs_separate_processes
  DirectReplyTo.* TwoRouters.* *MovingShards.* Pressure.* ShortDeadline.*
  *.Line28WaitForAnUnavailableTarget* *.Line34ANodeThatWasDown*)
list(JOIN needs_separate_processes ":" needs_separate_processes)
set(against_server TEST_PREFIX server/ ${discovery} PROPERTIES ENVIRONMENT SEGUE_TEST_SINGLE_PROCESS=1)
gtest_discover_tests(segue_semantics_tests TEST_FILTER -${needs_separate_processes} ${against_server} LABELS slow)
gtest_discover_tests(segue_cluster_tests TEST_FILTER Crash.* ${against_server})
segue_repeat_against_server(server test_amqp_*.py "not separate_processes")

# CI runs only the selections "smoke" and "sanitized" under the sanitizers. `./dev soak` runs the rest.
if(SEGUE_SANITIZE MATCHES "thread")
  # Code that shares data between threads.
  segue_tests(smoke LIBRARIES segue_embedded_queue segue_client segue_common
    SOURCES client/publisher_test.cc client/consumer_test.cc client/connection_test.cc client/wakeup_test.cc
            common/listener_test.cc
            storage/background_thread_test.cc storage/file_releaser_test.cc storage/wal_writer_test.cc
            storage/segment_prefetcher_test.cc storage/file_disk_data_center_test.cc storage/segmented_queue_test.cc
            storage/segmented_queue_wakeup_test.cc)
elseif(SEGUE_SANITIZE)
  # Code that parses untrusted input, and random workloads that exercise object lifetimes.
  segue_tests(smoke LIBRARIES segue_node_core segue_router_core
    SOURCES router/*hostile*.cc router/publish_model_test.cc node/*hostile*.cc node/*_property_test.cc
            storage/compactor_test.cc storage/file_disk_data_center_test.cc)
  # The code that faces the network. See operations/README.md.
  segue_repeat_against_server(sanitized test_*.py sanitized)
else()
  include(client/install/test.cmake)
  include(client/python/test.cmake)
  include(faults/test.cmake)
  include(bench/test.cmake)
  include(storage/install/test.cmake)
endif()
add_subdirectory(fuzz)
