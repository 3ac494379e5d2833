# Subfolders, lowest layer first. scripts/check_layers.sh enforces the order.
set(layers io api directory wal catalog segment store checkpoint gc recovery backup
           copy engine check repair embedded)

segue_library(segue_storage LIBRARIES segue_base SQLite::SQLite3 COLD directory catalog backup check repair)
add_subdirectory(embedded)
segue_install(storage segue_storage segue_embedded_queue)
