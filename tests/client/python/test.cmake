# Installs the Python client into a temporary directory, and tests it against real clusters.
segue_pytest(client/Python ARGUMENTS ${CMAKE_CURRENT_LIST_DIR} -m "not slow")
segue_pytest(client/Python.slow ARGUMENTS ${CMAKE_CURRENT_LIST_DIR} -m slow LABELS slow)
set_tests_properties(client/Python PROPERTIES COST 60)  # long tests start first
