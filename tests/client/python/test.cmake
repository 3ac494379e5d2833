# Installs the Python client into a temporary directory, and tests it against real clusters.
add_test(NAME client/Python COMMAND /usr/bin/python3 -m pytest -q -p no:cacheprovider ${CMAKE_CURRENT_LIST_DIR})
set_tests_properties(client/Python PROPERTIES TIMEOUT 600
  ENVIRONMENT "SEGUE_BIN=${CMAKE_RUNTIME_OUTPUT_DIRECTORY};PYTHONDONTWRITEBYTECODE=1")
