segue_library(segue_metrics LIBRARIES segue_http_server PkgConfig::PROMETHEUS)
# No message passes through this library.
target_compile_options(segue_metrics PRIVATE ${SEGUE_COLD_OPTIONS})
