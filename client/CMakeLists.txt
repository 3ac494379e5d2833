# Subfolders, lowest layer first. scripts/check_layers.sh enforces the order.
set(layers wire link jobs)

segue_library(segue_client LIBRARIES $<BUILD_INTERFACE:segue_zmq>)
# Applications link segue_zmq but do not see its internal headers.
target_link_libraries(segue_client PRIVATE segue_zmq)
target_include_directories(segue_client PUBLIC
  $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include> $<INSTALL_INTERFACE:include>)
target_compile_features(segue_client PUBLIC cxx_std_20)
set_target_properties(segue_client PROPERTIES EXPORT_NAME client)
add_library(Segue::client ALIAS segue_client)

if(PROJECT_IS_TOP_LEVEL)
  segue_install(client TARGETS segue_client segue_zmq REQUIRES libzmq DESCRIPTION "The C++ client of Segue")
endif()
