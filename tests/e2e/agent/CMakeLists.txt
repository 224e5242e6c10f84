# `logctl follow`, which ships files, journals and the logs of pods.
lignum_test_sources(e2e_tests
  SOURCES
    follow_journal_test.cc
    follow_test.cc)
lignum_test_sources(e2e_tests LABELS stress
  SOURCES
    follow_stress_test.cc)

foreach(test follow_archives follow_config follow_namespaces follow_pods follow_split_lines
    follow_unreachable mask)
  lignum_python_test(${test} TIMEOUT 180)
endforeach()
