# An external project that depends only on the installed package.
cmake_minimum_required(VERSION 4.4)
project(segue_install_test LANGUAGES CXX)

find_package(Segue 1.0 REQUIRED)

foreach(example publish consume rpc_server rpc_client)
  add_executable(${example} ${EXAMPLES_DIR}/${example}.cc)
  target_link_libraries(${example} PRIVATE Segue::client)
  target_compile_options(${example} PRIVATE -Wall -Wextra -Werror)
endforeach()

# Each public header must compile on its own.
file(GLOB headers RELATIVE ${HEADERS_DIR} ${HEADERS_DIR}/segue/*.h)
foreach(header ${headers})
  string(MAKE_C_IDENTIFIER ${header} name)
  file(WRITE ${CMAKE_CURRENT_BINARY_DIR}/${name}.cc "#include <${header}>\n")
  list(APPEND header_sources ${CMAKE_CURRENT_BINARY_DIR}/${name}.cc)
endforeach()
add_library(headers OBJECT ${header_sources})
target_link_libraries(headers PRIVATE Segue::client)
