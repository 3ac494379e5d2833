add_test(NAME faults/Checker COMMAND /usr/bin/python3 -B -m pytest -q -p no:cacheprovider ${CMAKE_CURRENT_LIST_DIR})
add_test(NAME faults/Rounds COMMAND ${CMAKE_CURRENT_LIST_DIR}/run.py --rounds 4 --kinds quick)
set_tests_properties(faults/Rounds PROPERTIES COST 30 ENVIRONMENT SEGUE_BIN=${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
