# Subfolders, lowest layer first. scripts/check_layers.sh enforces the order.
set(layers io api directory wal catalog segment store checkpoint gc recovery backup
           copy engine check repair embedded)

segue_library(segue_storage LIBRARIES segue_common SQLite::SQLite3 COLD directory catalog backup check repair)
target_include_directories(segue_storage PUBLIC
  $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include> $<INSTALL_INTERFACE:include>)
target_compile_features(segue_storage PUBLIC cxx_std_20)
set_target_properties(segue_storage PROPERTIES EXPORT_NAME storage)
add_library(Segue::storage ALIAS segue_storage)
segue_install(storage segue_storage)
