# The node does not use the embedded queue, so it is a library of its own. Applications link it as Segue::storage.
segue_library(segue_embedded_queue LIBRARIES segue_storage)
target_include_directories(segue_embedded_queue PUBLIC
  $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/storage/include> $<INSTALL_INTERFACE:include>)
target_compile_features(segue_embedded_queue PUBLIC cxx_std_20)
set_target_properties(segue_embedded_queue PROPERTIES EXPORT_NAME storage)
add_library(Segue::storage ALIAS segue_embedded_queue)
