include(CMakePackageConfigHelpers)
set(SEGUE_PACKAGE_DIR lib/cmake/Segue)
configure_package_config_file(${CMAKE_SOURCE_DIR}/scripts/cmake/SegueConfig.cmake.in
                              ${CMAKE_BINARY_DIR}/SegueConfig.cmake
                              INSTALL_DESTINATION ${SEGUE_PACKAGE_DIR})
write_basic_package_version_file(${CMAKE_BINARY_DIR}/SegueConfigVersion.cmake
                                 COMPATIBILITY SameMajorVersion)

# Defines the component "common", which every other component installs as a dependency.
function(segue_install_common)
  install(TARGETS segue_base segue_proto EXPORT SegueCommonTargets ARCHIVE DESTINATION lib
          COMPONENT common)
  install(EXPORT SegueCommonTargets NAMESPACE Segue:: DESTINATION ${SEGUE_PACKAGE_DIR}
          COMPONENT common)
  install(DIRECTORY include/segue DESTINATION include COMPONENT common
          FILES_MATCHING PATTERN "*.h")
  install(FILES ${CMAKE_BINARY_DIR}/SegueConfig.cmake ${CMAKE_BINARY_DIR}/SegueConfigVersion.cmake
          DESTINATION ${SEGUE_PACKAGE_DIR} COMPONENT common)
endfunction()

# segue_install(COMPONENT TARGETS library... REQUIRES module DESCRIPTION text)
#
# Makes `cmake --install <build> --component COMPONENT` install the libraries, their public headers, the files for
# find_package(Segue), and segue-COMPONENT.pc for pkg-config. TARGETS must be in link order. REQUIRES names the
# pkg-config module that only this component needs.
function(segue_install component)
  cmake_parse_arguments(arg "" "REQUIRES;DESCRIPTION" "TARGETS" ${ARGN})
  list(TRANSFORM arg_TARGETS PREPEND -l OUTPUT_VARIABLE libraries)
  list(JOIN libraries " " libraries)
  configure_file(${CMAKE_CURRENT_FUNCTION_LIST_DIR}/segue.pc.in segue-${component}.pc @ONLY)
  install(FILES ${CMAKE_CURRENT_BINARY_DIR}/segue-${component}.pc DESTINATION lib/pkgconfig COMPONENT ${component})
  install(TARGETS ${arg_TARGETS} EXPORT Segue_${component} ARCHIVE DESTINATION lib
          COMPONENT ${component})
  install(DIRECTORY include/segue DESTINATION include COMPONENT ${component}
          FILES_MATCHING PATTERN "*.h")
  install(EXPORT Segue_${component} NAMESPACE Segue:: DESTINATION ${SEGUE_PACKAGE_DIR}
          COMPONENT ${component})
  install(CODE "
    execute_process(COMMAND \"${CMAKE_COMMAND}\" --install \"${CMAKE_BINARY_DIR}\"
                            --component common --prefix \"\${CMAKE_INSTALL_PREFIX}\"
                    COMMAND_ERROR_IS_FATAL ANY OUTPUT_QUIET)" COMPONENT ${component})
endfunction()
