# Installs the client library from BUILD_DIR into a temporary prefix, then builds and runs an example
# against it.
include(${CMAKE_CURRENT_LIST_DIR}/steps.cmake)
file(REMOVE_RECURSE ${WORK_DIR})

step(${CMAKE_COMMAND} --install ${BUILD_DIR} --component client --prefix ${WORK_DIR}/prefix)
step(${CMAKE_COMMAND} -S ${CMAKE_CURRENT_LIST_DIR} -B ${WORK_DIR}/build -G Ninja
     -DCMAKE_PREFIX_PATH=${WORK_DIR}/prefix -DCMAKE_CXX_COMPILER=${CXX_COMPILER}
     -DCMAKE_CXX_COMPILER_LAUNCHER=${LAUNCHER}
     -DEXAMPLES_DIR=${EXAMPLES_DIR}
     -DHEADERS_DIR=${WORK_DIR}/prefix/include)
step(${CMAKE_COMMAND} --build ${WORK_DIR}/build --parallel 2)
execute_process(COMMAND ${WORK_DIR}/build/publish "not an endpoint" RESULT_VARIABLE status
                ERROR_VARIABLE printed TIMEOUT 60)
if(NOT status EQUAL 1 OR NOT printed MATCHES "INVALID_ARGUMENT")
  message(FATAL_ERROR "the example should reject the invalid endpoint, but it printed: ${status} ${printed}")
endif()
expect_linked_libraries(${WORK_DIR}/build fmt protobuf xxhash zmq)
build_with_pkg_config(segue-client publish)
file(REMOVE_RECURSE ${WORK_DIR})
