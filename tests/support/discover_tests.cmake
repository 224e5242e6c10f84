# Declares each test of a GoogleTest program to ctest. CMake's gtest_discover_tests() cannot label
# tests by their source file.
#
# The including file, which lignum_test() generates, sets `program`, its `labels`, its timeout in
# `seconds`, and `labels_of_SOURCE` for each source. For tests/schedule, this file sets
# `tests_of_SOURCE` and `program_of_SOURCE`, and extends the list `test_sources`.

# The default set does not rebuild a slow program, which may therefore name sources that are gone.
if(DEFINED ENV{LIGNUM_TEST_QUICKLY} AND "slow" IN_LIST labels)
  return()
endif()
if(NOT EXISTS "${program}")
  # This test fails, so that an incomplete build cannot pass.
  cmake_path(GET program FILENAME name)
  add_test(${name}_NOT_BUILT "${program}")
  set_tests_properties(${name}_NOT_BUILT PROPERTIES LABELS "${labels}")
  return()
endif()

execute_process(COMMAND "${program}" --list_sources OUTPUT_VARIABLE tests TIMEOUT 60
  OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
string(REPLACE "\n" ";" tests "${tests}")
foreach(test IN LISTS tests)
  if(NOT test MATCHES "^([^ ]+) (.+)$")
    message(FATAL_ERROR "${program} --list_sources printed '${test}' instead of 'TEST SOURCE'")
  endif()
  set(name ${CMAKE_MATCH_1})
  set(source ${CMAKE_MATCH_2})
  if(NOT DEFINED labels_of_${source})
    set(labels_of_${source} ${labels})
  endif()
  add_test(${name} "${program}" --gtest_filter=${name})
  set_tests_properties(${name} PROPERTIES
    LABELS "${labels_of_${source}}" TIMEOUT ${seconds} SKIP_REGULAR_EXPRESSION "\\[  SKIPPED \\]")
  if(NOT DEFINED tests_of_${source})
    list(APPEND test_sources ${source})
    set(program_of_${source} "${program}")
  endif()
  list(APPEND tests_of_${source} ${name})
endforeach()
