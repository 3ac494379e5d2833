# Subfolders, lowest layer first. scripts/check_layers.sh enforces the order.
set(layers io api directory wal catalog segment store checkpoint gc recovery backup
           copy engine check repair embedded)

segue_library(segue_storage LIBRARIES segue_base SQLite3::SQLite3 COLD directory catalog backup check repair)
add_subdirectory(embedded)
if(PROJECT_IS_TOP_LEVEL)
  segue_install(storage TARGETS segue_embedded_queue segue_storage REQUIRES sqlite3
    DESCRIPTION "The embedded queue of Segue")
endif()
