add_test(NAME bench/Levelling
  COMMAND /usr/bin/python3 -B -m pytest -q -p no:cacheprovider ${CMAKE_CURRENT_LIST_DIR}/test_levelling.py)
