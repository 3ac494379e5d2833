# Subfolders, lowest layer first. scripts/check_layers.sh enforces the order, and that no protocol includes another.
set(layers base nodes flow session catalog audit login publish delivery memory monitoring requests core wire
           rabbitmq protocols/mqtt/codec protocols/mqtt/session protocols/mqtt/publish protocols/mqtt/delivery
           protocols/* api)

segue_library(segue_router_core LIBRARIES segue_common segue_http_client segue_service COLD audit login monitoring requests api)

# Embeds the console, its chart library and the API's description in the router.
find_file(SEGUE_CHART_JS chart.min.js PATHS /usr/share/javascript/chart.js REQUIRED)
file(GLOB embedded CONFIGURE_DEPENDS console/*.html console/*.css console/*.js console/*.svg api/openapi.yaml)
list(APPEND embedded ${SEGUE_CHART_JS})
list(JOIN embedded "," embedded_list)
add_custom_command(OUTPUT embedded_files.cc
  COMMAND ${CMAKE_COMMAND} -DOUTPUT=embedded_files.cc -DFILES=${embedded_list} -P ${CMAKE_SOURCE_DIR}/scripts/cmake/embed.cmake
  DEPENDS ${embedded} ${CMAKE_SOURCE_DIR}/scripts/cmake/embed.cmake COMMENT "Embedding the console")
target_sources(segue_router_core PRIVATE embedded_files.cc)
set_source_files_properties(${CMAKE_CURRENT_BINARY_DIR}/embedded_files.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

target_compile_options(segue_router_core PRIVATE ${SEGUE_LARGE_UNIT_OPTIONS})
segue_program(segue-router segue_router_core segue_allocator)
