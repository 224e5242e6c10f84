# logd as a process: startup, readiness, threads, memory and stalls.
lignum_test_sources(e2e_tests
  SOURCES
    daemon_test.cc
    memory_limit_test.cc)

foreach(test core_dumps ready threads)
  lignum_python_test(${test} TIMEOUT 180)
endforeach()
lignum_python_test(systemd_units FILE systemd_test.py TIMEOUT 180)
if(NOT LIGNUM_SANITIZE)
  lignum_python_test(scale TIMEOUT 1200)
endif()
