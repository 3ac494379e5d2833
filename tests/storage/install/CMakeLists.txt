# An external project that uses only the installed package.
cmake_minimum_required(VERSION 4.4)
project(segue_storage_install_test LANGUAGES CXX)

find_package(Segue REQUIRED COMPONENTS storage)

add_executable(embedded_queue ${EXAMPLES_DIR}/embedded_queue.cc)
target_link_libraries(embedded_queue PRIVATE Segue::storage)
target_compile_options(embedded_queue PRIVATE -Wall -Wextra -Werror)

# Each public header must compile on its own.
file(GLOB headers RELATIVE ${HEADERS_DIR} ${HEADERS_DIR}/segue/*.h)
foreach(header ${headers})
  string(MAKE_C_IDENTIFIER ${header} name)
  file(WRITE ${CMAKE_CURRENT_BINARY_DIR}/${name}.cc "#include <${header}>\n")
  list(APPEND header_sources ${CMAKE_CURRENT_BINARY_DIR}/${name}.cc)
endforeach()
add_library(headers OBJECT ${header_sources})
target_link_libraries(headers PRIVATE Segue::storage)
