# Tests of the promise in docs/operating/upgrading.md.
if(NOT TARGET logd OR NOT TARGET logctl)
  return()
endif()

# A stand-in for the next release: logd with support for one more feature level.
add_executable(logd_next ${PROJECT_SOURCE_DIR}/server/main.cc)
target_link_libraries(logd_next PRIVATE lignum_app)
target_compile_definitions(logd_next PRIVATE LIGNUM_TEST_FEATURE_LEVEL)
lignum_compile_as(logd_next front_end)

find_program(PYTHON3 python3)
if(PYTHON3)
  add_test(NAME interface COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/interface_test.py
    ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  set_tests_properties(interface PROPERTIES LABELS e2e TIMEOUT 180)
  # One test for each release and architecture. Only the oldest release on amd64 is not slow.
  file(GLOB archives CONFIGURE_DEPENDS golden/*/*.tar.xz)
  foreach(archive IN LISTS archives)
    string(REGEX REPLACE ".*/(.*)/(.*)\\.tar\\.xz" "\\1-\\2" release ${archive})
    add_test(NAME golden.${release} COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/golden_test.py
      ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} -k .${release}.)
    set_tests_properties(golden.${release} PROPERTIES LABELS "e2e;slow" TIMEOUT 900 PROCESSORS 2
      COST 60 FAIL_REGULAR_EXPRESSION "Ran 0 tests")
  endforeach()
  set_tests_properties(golden.1.0.0-amd64 PROPERTIES LABELS e2e)
  add_test(NAME golden.line_formats COMMAND ${PYTHON3} -B
    ${CMAKE_CURRENT_SOURCE_DIR}/line_formats_test.py ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
  set_tests_properties(golden.line_formats PROPERTIES LABELS e2e TIMEOUT 300)
  add_test(NAME upgrade COMMAND ${PYTHON3} -B ${CMAKE_CURRENT_SOURCE_DIR}/upgrade_test.py
    ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} --new-logd logd_next)
  set_tests_properties(upgrade PROPERTIES LABELS e2e TIMEOUT 900)
endif()
