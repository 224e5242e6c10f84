# `logctl follow`, which ships files, journals and the logs of pods.
lignum_e2e_test(follow_test.cc)
lignum_e2e_test(follow_journal_test.cc LIBRARIES fmt::fmt)
lignum_e2e_test(follow_stress_test.cc LIBRARIES fmt::fmt LABELS stress)

foreach(test follow_archives follow_config follow_namespaces follow_pods follow_split_lines mask)
  lignum_python_test(${test} TIMEOUT 180)
endforeach()
