segue_library(segue_http LIBRARIES segue_common OpenSSL::SSL Boost::headers)
# This library only moves buffers, and Asio compiles slowly.
target_compile_options(segue_http PRIVATE ${SEGUE_COLD_OPTIONS})
# Server::Loop has members of file-local types, which GCC allows only in a file that is compiled directly.
set_source_files_properties(server.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
