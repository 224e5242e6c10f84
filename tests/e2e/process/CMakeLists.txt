# logd as a process: startup, readiness, threads, memory and stalls.
lignum_e2e_test(daemon_test.cc)
target_compile_definitions(daemon_test PRIVATE LIGNUM_BIN_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
lignum_e2e_test(memory_limit_test.cc LIBRARIES fmt::fmt)

foreach(test core_dumps ready threads)
  lignum_python_test(${test} TIMEOUT 180)
endforeach()
lignum_python_test(systemd_units FILE systemd_test.py TIMEOUT 180)
if(NOT LIGNUM_SANITIZE)
  lignum_python_test(scale TIMEOUT 1200)
endif()
