segue_library(segue_http LIBRARIES segue_common OpenSSL::SSL Boost::headers)
# This library only moves buffers, and Asio compiles slowly.
target_compile_options(segue_http PRIVATE $<$<CONFIG:RelWithDebInfo>:-O1>)
set_target_properties(segue_http PROPERTIES UNITY_BUILD OFF)
