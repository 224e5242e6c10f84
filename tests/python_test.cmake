# Registers the Python tests with ctest.

# `./dev setup` creates this environment. It need not exist until the tests run.
set(PYTHON3 ${PROJECT_SOURCE_DIR}/build/venv/bin/python)

# lignum_python_test(NAME [FILE file] [SELECT test...] [EACH test...] [ARGS argument...]
#                    [LABELS label...] [TIMEOUT seconds] [ENVIRONMENT variable=value...])
#
# Runs a file with pytest, by default NAME_test.py, with the label e2e and a timeout of 300 s.
# SELECT runs only some of its tests: `Rules` stands for the class TestRules, and `order` for the
# function test_order. EACH registers each of them separately, and replaces the % in NAME with it:
# `alerts_% EACH Rules Quotas` gives alerts_Rules and alerts_Quotas, from alerts_test.py.
#
# If some tests of a file have @pytest.mark.slow, NAME leaves them out, and NAME.slow runs them
# with the label slow. This does not apply with SELECT or EACH, or if LABELS has slow already.
function(lignum_python_test name)
  cmake_parse_arguments(ARG "" "FILE;TIMEOUT" "SELECT;EACH;ARGS;LABELS;ENVIRONMENT" ${ARGN})
  if(NOT ARG_FILE)
    string(REGEX REPLACE "[._]%$" "" ARG_FILE ${name})
    string(APPEND ARG_FILE _test.py)
  endif()
  if(NOT ARG_TIMEOUT)
    set(ARG_TIMEOUT 300)
  endif()
  if(ARG_EACH)
    foreach(test IN LISTS ARG_EACH)
      string(REPLACE % ${test} each ${name})
      lignum_python_test(${each} FILE ${ARG_FILE} SELECT ${test} ARGS ${ARG_ARGS}
        LABELS ${ARG_LABELS} TIMEOUT ${ARG_TIMEOUT} ENVIRONMENT ${ARG_ENVIRONMENT})
    endforeach()
    return()
  endif()

  set(file ${CMAKE_CURRENT_SOURCE_DIR}/${ARG_FILE})
  file(STRINGS ${file} markers REGEX "@pytest\\.mark\\.slow$")
  if(markers AND NOT ARG_SELECT AND NOT "slow" IN_LIST ARG_LABELS)
    # NAME.slow would fail once the last marker is removed.
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${file})
    lignum_python_test(${name}.slow FILE ${ARG_FILE} ARGS ${ARG_ARGS} -m slow
      LABELS ${ARG_LABELS} slow TIMEOUT ${ARG_TIMEOUT} ENVIRONMENT ${ARG_ENVIRONMENT})
    list(APPEND ARG_ARGS -m "not slow")
  endif()
  set(tests ${file})
  if(ARG_SELECT)
    list(TRANSFORM ARG_SELECT REPLACE "^(.+)$" "test_\\1" REGEX "^[a-z]" OUTPUT_VARIABLE tests)
    list(TRANSFORM tests PREPEND Test REGEX "^[A-Z]")
    list(TRANSFORM tests PREPEND ${file}::)
  endif()
  set(command -m pytest -p tests.startup -p no:debugging -p no:unittest
    --programs=${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${tests} ${ARG_ARGS})

  # The environment is part of the command, because `./dev stress` runs the commands itself. Other
  # plugins of pytest that happen to be installed would only slow down its start.
  add_test(NAME ${name} WORKING_DIRECTORY ${PROJECT_SOURCE_DIR}
    COMMAND env PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 ${ARG_ENVIRONMENT} ${PYTHON3} -B ${command})
  list(APPEND ARG_LABELS e2e)
  # A sanitizer makes each of the many starts of logctl several times slower.
  if(LIGNUM_SANITIZE)
    math(EXPR ARG_TIMEOUT "3 * ${ARG_TIMEOUT}")
  endif()
  set_tests_properties(${name} PROPERTIES
    LABELS "${ARG_LABELS}" TIMEOUT ${ARG_TIMEOUT} SKIP_RETURN_CODE 77)
endfunction()
