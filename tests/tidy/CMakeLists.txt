lignum_test(tidy_test
  SOURCES adapters.cc documents.cc sizes.cc sources.cc terminology.cc tree.cc tidy_test.cc layers.cc
    ownership.cc
  LIBRARIES lignum_base
  LABELS tidy)
target_compile_definitions(tidy_test PRIVATE LIGNUM_SOURCE_DIR="${PROJECT_SOURCE_DIR}")

# Checks that each header without a source file is self-contained. .ci/run --full builds this
# target.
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

# The plugin of ./dev lint. It links nothing, because clang-tidy has loaded clang's libraries already.
if(LIGNUM_CLANG_HEADERS)
  add_library(skip_system_headers MODULE EXCLUDE_FROM_ALL skip_system_headers.cc)
  target_include_directories(skip_system_headers SYSTEM PRIVATE ${LIGNUM_CLANG_HEADERS})
  target_link_libraries(skip_system_headers PRIVATE lignum_flags)
  # LLVM's headers are written for this standard.
  set_target_properties(skip_system_headers PROPERTIES CXX_STANDARD 17)
  # The checks of macros and of include cycles see nothing of a precompiled header, so one source
  # that includes the core of the server is checked without it.
  set_source_files_properties(../server/service/balancer_test.cc DIRECTORY ../server
    PROPERTIES SKIP_PRECOMPILE_HEADERS ON)
endif()

# The mutant patches must still match the sources.
add_test(NAME Tidy.MutantPatchesApply
  COMMAND ${PYTHON3} ${PROJECT_SOURCE_DIR}/jepsen/mutants/apply.py --check)
lignum_python_test(Tidy.WebUiImports FILE ui_imports_test.py)
set_tests_properties(Tidy.MutantPatchesApply Tidy.WebUiImports PROPERTIES LABELS tidy)
