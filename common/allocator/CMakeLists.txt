# Only the server programs link this, because it replaces operator new. Sanitizers need their own.
add_library(segue_allocator INTERFACE)
if(NOT SEGUE_SANITIZE)
  add_library(segue_block_cache OBJECT block_cache.cc)
  target_link_libraries(segue_block_cache PRIVATE segue_options)
  # The code is only linked into programs, where a thread-local variable takes one instruction.
  target_compile_options(segue_block_cache PRIVATE ${SEGUE_HARDENING} -ftls-model=local-exec)
  target_link_libraries(segue_allocator INTERFACE $<TARGET_OBJECTS:segue_block_cache>)
endif()
