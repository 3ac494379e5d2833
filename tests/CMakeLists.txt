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
segue_tests(client LIBRARIES segue_client segue_common segue_http_client PROCESSES)
segue_tests(cli LIBRARIES segue_cli_core)
foreach(name cluster semantics conformance guide)
  segue_tests(${name} LIBRARIES segue_client segue_common segue_http_client PROCESSES)
endforeach()
# The tutorial's example programs must be compiled like the library that they link.
target_compile_definitions(segue_guide_tests PRIVATE SEGUE_CXX="${CMAKE_CXX_COMPILER}"
  SEGUE_CXX_FLAGS="$<${sanitized}:-fsanitize=${SEGUE_SANITIZE}>")

# The semantics and crash tests also run against segue-server, except those that need several nodes or routers, or a
# router that outlives its node.
set(needs_separate_processes
  DirectReplyTo.* TwoRouters.* *MovingShards.* Pressure.* ShortDeadline.*
  *.Line28WaitForAnUnavailableTarget* *.Line34ANodeThatWasDown*)
list(JOIN needs_separate_processes ":" needs_separate_processes)
set(against_server TEST_PREFIX server/ ${discovery} PROPERTIES ENVIRONMENT SEGUE_TEST_SINGLE_PROCESS=1)
gtest_discover_tests(segue_semantics_tests TEST_FILTER -${needs_separate_processes} ${against_server} LABELS slow)
gtest_discover_tests(segue_cluster_tests TEST_FILTER Crash.* ${against_server})

# CI runs only the selections "smoke" and "sanitized" under the sanitizers. `./dev soak` runs the rest.
if(SEGUE_SANITIZE MATCHES "thread")
  # Code that shares data between threads.
  segue_tests(smoke LIBRARIES segue_embedded_queue segue_client segue_common
    SOURCES client/publisher_test.cc client/consumer_test.cc client/connection_test.cc client/wakeup_test.cc
            client/jobs_test.cc common/listener_test.cc
            storage/background_thread_test.cc storage/file_releaser_test.cc storage/wal_writer_test.cc
            storage/segment_prefetcher_test.cc storage/file_disk_data_center_test.cc storage/segmented_queue_test.cc
            storage/segmented_queue_wakeup_test.cc)
elseif(SEGUE_SANITIZE)
  # Code that parses untrusted input, and random workloads that exercise object lifetimes.
  segue_tests(smoke LIBRARIES segue_node_core segue_router_core
    SOURCES router/*hostile*.cc router/publish_model_test.cc node/*hostile*.cc node/*_property_test.cc
            storage/compactor_test.cc storage/file_disk_data_center_test.cc)
else()
  include(client/install/test.cmake)
  include(storage/install/test.cmake)
endif()
add_subdirectory(fuzz)
add_subdirectory(operations)
