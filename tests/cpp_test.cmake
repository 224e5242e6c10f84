# Builds the GoogleTest programs, and registers their tests with ctest.

# All programs with a test that has the label `threads`, for ThreadSanitizer.
add_custom_target(threads_tests)

# Marks a program that only slow tests run. `./dev test` builds it only if its arguments select tests.
function(lignum_slow_program name)
  set_target_properties(${name} PROPERTIES EXCLUDE_FROM_ALL ON)
  add_dependencies(slow_programs ${name})
endfunction()

# lignum_test(NAME [SOURCES source...] [LIBRARIES library...] [LABELS label...])
#
# A program. Each one repeats the compilation of GoogleTest and of the headers that it tests, so add
# new files to an existing program. The LABELS apply to all its tests, and `slow` also makes it one
# of the slow_programs.
function(lignum_test name)
  cmake_parse_arguments(ARG "" "" "SOURCES;LIBRARIES;LABELS" ${ARGN})
  add_executable(${name})
  target_link_libraries(${name} PRIVATE ${ARG_LIBRARIES} lignum_test_main)
  lignum_compile_as(${name} test)
  set_property(TARGET ${name} PROPERTY LIGNUM_LABELS ${ARG_LABELS})
  lignum_test_sources(${name} SOURCES ${ARG_SOURCES})
  if(slow IN_LIST ARG_LABELS)
    lignum_slow_program(${name})
  endif()

  set(seconds 300)
  if(LIGNUM_SANITIZE)
    set(seconds 1200)
  endif()
  # ctest reads this file at every start. ./dev finds the program of a source in it.
  set(script ${PROJECT_BINARY_DIR}/tests/${name}.tests.cmake)
  file(GENERATE OUTPUT ${script} CONTENT
"$<JOIN:$<TARGET_PROPERTY:${name},LIGNUM_SOURCE_LABELS>,\n>
set(program [[$<TARGET_FILE:${name}>]])
set(labels [[${ARG_LABELS}]])
set(seconds ${seconds})
include([[${CMAKE_CURRENT_FUNCTION_LIST_DIR}/support/discover_tests.cmake]])
")
  set_property(DIRECTORY APPEND PROPERTY TEST_INCLUDE_FILES ${script})
endfunction()

# lignum_test_sources(PROGRAM [LABELS label...] SOURCES source...)
#
# Adds sources to a program, and gives the tests in them these labels.
function(lignum_test_sources program)
  cmake_parse_arguments(ARG "" "" "SOURCES;LABELS" ${ARGN})
  get_property(labels TARGET ${program} PROPERTY LIGNUM_LABELS)
  list(APPEND labels ${ARG_LABELS})
  if(threads IN_LIST labels)
    add_dependencies(threads_tests ${program})
  endif()
  list(JOIN labels " " labels)
  foreach(source IN LISTS ARG_SOURCES)
    cmake_path(ABSOLUTE_PATH source)
    target_sources(${program} PRIVATE ${source})
    cmake_path(RELATIVE_PATH source BASE_DIRECTORY ${PROJECT_SOURCE_DIR})
    set_property(TARGET ${program} APPEND PROPERTY LIGNUM_SOURCE_LABELS
      "set(labels_of_${source} ${labels})")
  endforeach()
endfunction()
