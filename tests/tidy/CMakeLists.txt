lignum_test(tidy_test
  SOURCES adapters.cc documents.cc sizes.cc sources.cc terminology.cc tree.cc tidy_test.cc layers.cc
  LIBRARIES lignum_base
  LABELS tidy)
target_compile_definitions(tidy_test PRIVATE LIGNUM_SOURCE_DIR="${PROJECT_SOURCE_DIR}")

# Checks that each header without a source file is self-contained. Other headers are checked by
# their source file, which includes them first. ./dev lint builds this target.
set(lone_headers "")
foreach(layer raft storage net server cli jepsen)
  file(GLOB_RECURSE headers CONFIGURE_DEPENDS RELATIVE ${PROJECT_SOURCE_DIR}
    ${PROJECT_SOURCE_DIR}/${layer}/*.h)
  foreach(header IN LISTS headers)
    string(REGEX REPLACE "\\.h$" ".cc" source ${header})
    if(NOT EXISTS ${PROJECT_SOURCE_DIR}/${source})
      set(unit ${CMAKE_CURRENT_BINARY_DIR}/alone/${source})
      file(CONFIGURE OUTPUT ${unit} CONTENT "#include \"${header}\"\n")
      list(APPEND lone_headers ${unit})
    endif()
  endforeach()
endforeach()
add_library(headers_alone OBJECT EXCLUDE_FROM_ALL ${lone_headers})
target_link_libraries(headers_alone PRIVATE lignum_flags lignum_wire_schema lignum_schema)

# The mutant patches must still match the sources.
find_program(PYTHON3 python3)
if(PYTHON3)
  add_test(NAME Tidy.MutantPatchesApply
    COMMAND ${PYTHON3} ${PROJECT_SOURCE_DIR}/jepsen/mutants/apply.py --check)
  set_tests_properties(Tidy.MutantPatchesApply PROPERTIES LABELS tidy)
endif()
