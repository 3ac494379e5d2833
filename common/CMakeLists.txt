# Subfolders, lowest layer first. scripts/check_layers.sh enforces the order.
set(layers base text process protocol config net catalog routing rules definitions fetch http metrics)

# Generates the protocol classes, which are included as "segue/v1/<file>.pb.h".
file(GLOB protos CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/proto/segue/v1/*.proto)
set(proto_out ${CMAKE_CURRENT_BINARY_DIR}/proto)
set(proto_sources)
foreach(proto ${protos})
  get_filename_component(stem ${proto} NAME_WE)
  add_custom_command(
    OUTPUT ${proto_out}/segue/v1/${stem}.pb.cc ${proto_out}/segue/v1/${stem}.pb.h
    COMMAND ${CMAKE_COMMAND} -E make_directory ${proto_out}
    COMMAND protobuf::protoc --cpp_out=${proto_out} -I ${CMAKE_CURRENT_SOURCE_DIR}/proto ${proto}
    # Every generated file defines these two static names, which would conflict in a unity build.
    COMMAND sed -i -E "s/\\b(schemas|file_default_instances)\\b/${stem}_\\1/g" ${proto_out}/segue/v1/${stem}.pb.cc
    DEPENDS ${protos} COMMENT "protoc ${stem}.proto" VERBATIM)
  list(APPEND proto_sources ${proto_out}/segue/v1/${stem}.pb.cc)
endforeach()
add_library(segue_proto STATIC ${proto_sources})
target_include_directories(segue_proto SYSTEM PUBLIC $<BUILD_INTERFACE:${proto_out}>)
# Only one header per batch of messages passes through this code, and it is slow to compile.
target_compile_options(segue_proto PRIVATE ${SEGUE_HARDENING} ${SEGUE_COLD_OPTIONS})
target_link_libraries(segue_proto PUBLIC protobuf::libprotobuf)
if(SEGUE_SANITIZE MATCHES "thread")
  # Keeps class layouts compatible with the uninstrumented libprotobuf.
  target_include_directories(segue_proto SYSTEM BEFORE PUBLIC $<BUILD_INTERFACE:${CMAKE_SOURCE_DIR}/scripts/cmake/tsan>)
endif()

# The part that storage/ uses. It is a separate library, so that an embedded queue does not depend on the libraries
# for networking, cryptography and configuration.
set(base_sources
  base/checksum.cc base/checksum_avx2.cc base/range_set.cc base/status.cc base/utf8.cc
  text/json_output.cc text/number_format.cc text/time_text.cc
  process/log_output.cc process/logging.cc process/logging_format.cc
  protocol/expiry.cc protocol/message_batch.cc
  catalog/catalog_epochs.cc catalog/catalog_memory.cc catalog/packed_entries.cc)
add_library(segue_base STATIC ${base_sources})
target_link_libraries(segue_base PUBLIC segue_proto PkgConfig::XXHASH fmt::fmt Threads::Threads
                                 PRIVATE $<BUILD_INTERFACE:segue_options>)
target_compile_options(segue_base PRIVATE ${SEGUE_HARDENING})

segue_library(segue_common
  LIBRARIES segue_base PkgConfig::ZMQ PkgConfig::PCRE2 PkgConfig::RE2 PkgConfig::SODIUM yaml-cpp
  COLD text process config catalog rules definitions
  EXCEPT ${base_sources})
if(CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|AMD64")
  set_source_files_properties(base/checksum_avx2.cc PROPERTIES COMPILE_OPTIONS "-mavx2" SKIP_UNITY_BUILD_INCLUSION ON)
endif()
# A separate object file keeps CLI11 out of the applications that link this library.
set_source_files_properties(process/server_options.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON
  COMPILE_OPTIONS $<$<CONFIG:RelWithDebInfo>:-Og>)
# Public headers shared by the client and storage libraries.
target_include_directories(segue_base PUBLIC
  $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include> $<INSTALL_INTERFACE:include>)
segue_install_common()

# These are separate libraries, so that clients link neither libcurl, OpenSSL nor Prometheus.
add_subdirectory(fetch)
add_subdirectory(http)
add_subdirectory(metrics)
