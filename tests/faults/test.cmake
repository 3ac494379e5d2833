segue_pytest(faults/Checker ARGUMENTS ${CMAKE_CURRENT_LIST_DIR})
add_test(NAME faults/Rounds COMMAND ${CMAKE_CURRENT_LIST_DIR}/run.py --rounds 4 --kinds quick)
set_tests_properties(faults/Rounds PROPERTIES COST 30 LABELS slow
  ENVIRONMENT SEGUE_BIN=${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
