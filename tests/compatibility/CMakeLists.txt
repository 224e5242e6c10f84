# Tests of the promise in docs/operating/upgrading.md.
if(NOT TARGET logd OR NOT TARGET logctl)
  return()
endif()

# A stand-in for the next release: logd with support for one more feature level.
add_executable(logd_next ${PROJECT_SOURCE_DIR}/server/main.cc)
target_link_libraries(logd_next PRIVATE lignum_app)
target_compile_definitions(logd_next PRIVATE LIGNUM_TEST_FEATURE_LEVEL)
lignum_compile_as(logd_next front_end)

lignum_python_test(interface TIMEOUT 180)
lignum_python_test(golden.line_formats FILE line_formats_test.py)
lignum_python_test(upgrade ARGS -x TIMEOUT 900)
# One test for each release and architecture. Only the oldest release on amd64 is not slow.
file(GLOB archives CONFIGURE_DEPENDS golden/*/*.tar.xz)
foreach(archive IN LISTS archives)
  string(REGEX REPLACE ".*/(.*)/(.*)\\.tar\\.xz" "\\1-\\2" release ${archive})
  lignum_python_test(golden.${release} FILE golden_test.py ARGS -k [${release}] LABELS slow
    TIMEOUT 900)
  set_tests_properties(golden.${release} PROPERTIES PROCESSORS 2 COST 60)
endforeach()
set_tests_properties(golden.1.0.0-amd64 PROPERTIES LABELS e2e)
