# Replaces the top-level build when another project adds Segue with FetchContent or add_subdirectory(). Defines
# Segue::client and Segue::storage, each if its dependencies are installed. Only the libraries that the project links
# are compiled. They use the project's compiler flags, and nothing is installed.

# These settings apply only to Segue's folders.
set(CMAKE_UNITY_BUILD ON)
set(CMAKE_UNITY_BUILD_BATCH_SIZE 64)
add_compile_options(-fno-semantic-interposition)

find_package(Threads REQUIRED)
find_package(Protobuf REQUIRED)
if(NOT TARGET protobuf::protoc)
  message(FATAL_ERROR "Segue needs protoc; install it (Debian: protobuf-compiler)")
endif()
if(NOT TARGET fmt::fmt)  # the project may build its own
  find_package(fmt REQUIRED)
endif()
find_package(PkgConfig REQUIRED)
pkg_check_modules(XXHASH REQUIRED IMPORTED_TARGET libxxhash)

pkg_check_modules(ZMQ QUIET IMPORTED_TARGET libzmq)
find_path(SEGUE_CPPZMQ_DIR zmq.hpp HINTS ${ZMQ_INCLUDE_DIRS} DOC "The folder of cppzmq's zmq.hpp")
find_package(SQLite3 QUIET)

include(${CMAKE_CURRENT_LIST_DIR}/segue.cmake)
add_subdirectory(common EXCLUDE_FROM_ALL)
if(ZMQ_FOUND AND SEGUE_CPPZMQ_DIR)
  target_include_directories(segue_options SYSTEM INTERFACE ${SEGUE_CPPZMQ_DIR})
  add_subdirectory(client EXCLUDE_FROM_ALL)
else()
  message(STATUS "Segue::client is not available; it needs ZeroMQ and cppzmq (Debian: libzmq3-dev cppzmq-dev)")
endif()
if(SQLite3_FOUND)
  add_subdirectory(storage EXCLUDE_FROM_ALL)
else()
  message(STATUS "Segue::storage is not available; it needs SQLite (Debian: libsqlite3-dev)")
endif()
