# Tests of the promise in docs/operating/upgrading.md.
if(NOT TARGET logd OR NOT TARGET logctl)
  return()
endif()

add_executable(logd_next logd_next.cc)
target_link_libraries(logd_next PRIVATE lignum_app)
lignum_compile_as(logd_next front_end)

lignum_python_test(interface TIMEOUT 180)
lignum_python_test(golden.line_formats FILE line_formats_test.py)
lignum_python_test(upgrade ARGS -x TIMEOUT 900)
# One test for each release and architecture. Only the oldest release on amd64 is not slow.
file(GLOB archives CONFIGURE_DEPENDS golden/*/*.tar.xz)
foreach(archive IN LISTS archives)
  string(REGEX REPLACE ".*/(.*)/(.*)\\.tar\\.xz" "\\1-\\2" release ${archive})
  set(labels slow)
  if(release STREQUAL "1.0.0-amd64")
    set(labels "")
  endif()
  lignum_python_test(golden.${release} FILE golden_test.py ARGS -k [${release}] LABELS ${labels}
    TIMEOUT 900)
  set_tests_properties(golden.${release} PROPERTIES PROCESSORS 3 COST 60)
endforeach()
