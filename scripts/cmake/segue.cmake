set(SEGUE_COLD_OPTIONS "$<$<CONFIG:RelWithDebInfo>:-O1;-g0>")
# In a very large translation unit, GCC otherwise uses up its budget before it inlines even a string's move.
set(SEGUE_LARGE_UNIT_OPTIONS "$<$<AND:$<CONFIG:RelWithDebInfo>,$<CXX_COMPILER_ID:GNU>>:--param=inline-unit-growth=100>")

# segue_library(NAME LIBRARIES library... [FOLDERS name...] [COLD name...])
#
# Builds a static library from the sources in FOLDERS. The default is all sources below the current folder, except
# main.cc, examples/ and subfolders that have a CMakeLists.txt of their own.
# COLD lists subfolders, and files without their extension, that no message passes through. Release
# builds compile them with SEGUE_COLD_OPTIONS, which shortens the build.
function(segue_library name)
  cmake_parse_arguments(arg "" "" "LIBRARIES;FOLDERS;COLD" ${ARGN})
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} *.cc)
  list(FILTER sources EXCLUDE REGEX "^(main\\.cc|examples/)")
  file(GLOB own_builds RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} */CMakeLists.txt)
  foreach(file ${own_builds})
    get_filename_component(folder ${file} DIRECTORY)
    list(FILTER sources EXCLUDE REGEX "^${folder}/")
  endforeach()
  if(arg_FOLDERS)
    list(JOIN arg_FOLDERS "|" folders)
    list(FILTER sources INCLUDE REGEX "^(${folders})/")
  endif()
  if(arg_COLD)
    list(JOIN arg_COLD "|" cold)
    set(cold_sources ${sources})
    list(FILTER cold_sources INCLUDE REGEX "^(${cold})[/.]")
    list(FILTER sources EXCLUDE REGEX "^(${cold})[/.]")
    add_library(${name}_cold OBJECT ${cold_sources})
    target_link_libraries(${name}_cold PRIVATE ${arg_LIBRARIES} segue_options)
    target_include_directories(${name}_cold PRIVATE include)
    target_compile_options(${name}_cold PRIVATE ${SEGUE_HARDENING} ${SEGUE_COLD_OPTIONS})
    list(APPEND sources $<TARGET_OBJECTS:${name}_cold>)
  endif()
  add_library(${name} STATIC ${sources})
  target_link_libraries(${name} PUBLIC ${arg_LIBRARIES} PRIVATE $<BUILD_INTERFACE:segue_options>)
  target_compile_options(${name} PRIVATE ${SEGUE_HARDENING})
  if(CMAKE_BUILD_TYPE STREQUAL "RelWithDebInfo")
    # A second batch would repeat the work on the library's headers.
    set_target_properties(${name} PROPERTIES UNITY_BUILD_BATCH_SIZE 0)
  endif()
endfunction()

# The rest of this file is for programs, which a subproject does not have.
if(NOT PROJECT_IS_TOP_LEVEL)
  return()
endif()

# A linker script that places the functions of the message path next to each other. A lone message then
# touches about a quarter as many pages of code. Names that no longer exist are ignored.
set(hot_functions_file ${CMAKE_CURRENT_LIST_DIR}/hot_functions.txt)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${hot_functions_file})
file(STRINGS ${hot_functions_file} hot_sections REGEX "^[^#]")
list(TRANSFORM hot_sections REPLACE "(.+)" "*(.text.\\1)\n")
list(JOIN hot_sections "" hot_sections)
set(SEGUE_FUNCTION_ORDER ${CMAKE_BINARY_DIR}/function_order.ld)
file(CONFIGURE OUTPUT ${SEGUE_FUNCTION_ORDER}
  CONTENT "SECTIONS { .text.hot : {\n${hot_sections}} } INSERT BEFORE .text;\n")

add_custom_target(segue_programs)

# segue_program(NAME library...) builds and installs the program in the current folder's main.cc. The target
# segue_programs builds all of them.
function(segue_program name)
  add_executable(${name} main.cc)
  target_link_libraries(${name} PRIVATE ${ARGN} segue_options)
  target_compile_options(${name} PRIVATE ${SEGUE_HARDENING} ${SEGUE_COLD_OPTIONS})
  # Reserves room for the library path, which scripts/bundle.sh overwrites. To store a longer path, patchelf would
  # move the dynamic section out of the memory that becomes read-only.
  target_link_options(${name} PRIVATE -pie LINKER:-rpath,/usr/local/lib/segue)
  if(CMAKE_BUILD_TYPE STREQUAL "RelWithDebInfo")
    target_link_options(${name} PRIVATE LINKER:-T,${SEGUE_FUNCTION_ORDER})
    set_property(TARGET ${name} PROPERTY LINK_DEPENDS ${SEGUE_FUNCTION_ORDER})
  endif()
  add_dependencies(segue_programs ${name})
  install(TARGETS ${name} RUNTIME DESTINATION bin)
endfunction()
