# pipeline_ceiling: what the machine gives to a bare pipeline, without a broker's logic.
file(GLOB ceiling_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/ceiling/*.cc)
add_executable(pipeline_ceiling pipeline_ceiling.cc ${ceiling_sources})
target_link_libraries(pipeline_ceiling PRIVATE segue_cli_core segue_options)

# segment_store: storing, loading, checkpointing and recovering a queue's segments, in process.
add_executable(segment_store segment_store.cc)
target_link_libraries(segment_store PRIVATE segue_storage segue_options)

# gc_pauses: for how long collecting a queue's garbage stops everything else, in process.
add_executable(gc_pauses gc_pauses.cc pauses/stop_the_world_queue.cc)
target_link_libraries(gc_pauses PRIVATE segue_storage segue_cli_core segue_options)

# embedded_queue: a queue in process, without a broker.
add_executable(embedded_queue embedded_queue.cc)
target_link_libraries(embedded_queue PRIVATE segue_storage segue_options)

# broker_matrix: the broker over a matrix of loads, beside the bare pipeline.
file(GLOB matrix_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/matrix/*.cc)
add_executable(broker_matrix broker_matrix.cc ${matrix_sources})
target_link_libraries(broker_matrix PRIVATE segue_cli_core segue_options)

# client_bench: what the client library costs by itself.
add_executable(client_bench client_bench.cc)
target_link_libraries(client_bench PRIVATE segue_client segue_options)

# queue_host_bench: the node's queues by themselves, over a disk that keeps nothing.
find_package(benchmark REQUIRED)
add_executable(queue_host_bench queue_host_bench.cc)
target_link_libraries(queue_host_bench PRIVATE segue_node_core benchmark::benchmark segue_options)

# queue_backlog: a backlog larger than the memory, through the node's queues and the real disk.
add_executable(queue_backlog queue_backlog.cc)
target_link_libraries(queue_backlog PRIVATE segue_node_core segue_options)

# routing: matches per second of each exchange type.
add_executable(routing routing.cc)
target_link_libraries(routing PRIVATE segue_common segue_options)

if(SEGUE_TESTS)
  # They tell how they are used, and measure nothing.
  foreach(program gc_pauses queue_backlog)
    add_test(NAME bench/${program}.Help COMMAND ${program} --help)
    set_tests_properties(bench/${program}.Help PROPERTIES TIMEOUT 60 PASS_REGULAR_EXPRESSION "Usage: .*DIRECTORY")
  endforeach()
endif()
