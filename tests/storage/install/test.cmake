# Checks that an external project can use the installed storage package.
add_test(NAME storage/Install.ExternalProjectCanUseThePackage
  COMMAND ${CMAKE_COMMAND} -DBUILD_DIR=${CMAKE_BINARY_DIR}
    -DWORK_DIR=${CMAKE_CURRENT_BINARY_DIR}/storage_install -DCXX_COMPILER=${CMAKE_CXX_COMPILER}
    -DLAUNCHER=${SEGUE_CCACHE} -DEXAMPLES_DIR=${CMAKE_SOURCE_DIR}/storage/examples
    -P ${CMAKE_CURRENT_LIST_DIR}/run.cmake)
set_tests_properties(storage/Install.ExternalProjectCanUseThePackage PROPERTIES COST 30 LABELS slow)
