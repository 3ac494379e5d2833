# Installs the storage library from BUILD_DIR into a temporary prefix, then builds and runs an example
# against it.
include(${CMAKE_CURRENT_LIST_DIR}/../../client/install/steps.cmake)
file(REMOVE_RECURSE ${WORK_DIR})

step(${CMAKE_COMMAND} --install ${BUILD_DIR} --component storage --prefix ${WORK_DIR}/prefix)
step(${CMAKE_COMMAND} -S ${CMAKE_CURRENT_LIST_DIR} -B ${WORK_DIR}/build -G Ninja
     -DCMAKE_PREFIX_PATH=${WORK_DIR}/prefix -DCMAKE_CXX_COMPILER=${CXX_COMPILER}
     -DCMAKE_CXX_COMPILER_LAUNCHER=${LAUNCHER}
     -DEXAMPLES_DIR=${EXAMPLES_DIR}
     -DHEADERS_DIR=${WORK_DIR}/prefix/include)
step(${CMAKE_COMMAND} --build ${WORK_DIR}/build --parallel 2)
foreach(found 0 2)
  execute_process(COMMAND ${WORK_DIR}/build/embedded_queue ${WORK_DIR}/queue RESULT_VARIABLE status
                  OUTPUT_VARIABLE printed ERROR_VARIABLE printed TIMEOUT 60)
  if(NOT status EQUAL 0 OR NOT printed MATCHES "found ${found}\npolled ")
    message(FATAL_ERROR "the example should have found ${found} messages, but: ${status} ${printed}")
  endif()
endforeach()
expect_linked_libraries(${WORK_DIR}/build fmt protobuf sqlite3 xxhash)
build_with_pkg_config(segue-storage embedded_queue)
file(REMOVE_RECURSE ${WORK_DIR})
