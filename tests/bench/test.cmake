segue_pytest(bench/Levelling ARGUMENTS ${CMAKE_CURRENT_LIST_DIR}/test_levelling.py)
