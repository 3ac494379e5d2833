segue_pytest(bench/Levelling ARGUMENTS ${CMAKE_CURRENT_LIST_DIR}/test_levelling.py)
segue_pytest(bench/Report ARGUMENTS ${CMAKE_CURRENT_LIST_DIR}/test_report.py)
segue_pytest(bench/Scaling ARGUMENTS ${CMAKE_CURRENT_LIST_DIR}/test_scaling.py)
