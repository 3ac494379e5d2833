# An external project that adds Segue's source code, and has its own settings.
cmake_minimum_required(VERSION 4.4)
project(segue_subproject_test VERSION 2.0 LANGUAGES CXX)
set(CMAKE_CXX_STANDARD 17)
set(BUILD_SHARED_LIBS ON)
enable_testing()

# Only preprocess, because compiling takes minutes. The targets are those that the other install tests link, so what can
# go wrong here is a path to a source or a header.
add_compile_options(-E)
set(CMAKE_CXX_LINKER_LAUNCHER true)

include(FetchContent)
FetchContent_Declare(segue SOURCE_DIR ${SOURCE_DIR})
FetchContent_MakeAvailable(segue)

foreach(setting CMAKE_BUILD_TYPE CMAKE_CXX_FLAGS CMAKE_RUNTIME_OUTPUT_DIRECTORY CMAKE_UNITY_BUILD)
  if(${setting})
    message(FATAL_ERROR "Segue has set ${setting} for the project that includes it")
  endif()
endforeach()

add_executable(example ${SOURCE_DIR}/${EXAMPLE})
target_link_libraries(example PRIVATE Segue::${COMPONENT})
