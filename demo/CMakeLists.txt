segue_library(segue_demo_core LIBRARIES segue_cli_core)
add_executable(segue-demo main.cc)
target_link_libraries(segue-demo PRIVATE segue_demo_core segue_options)
