# Checks the manual, the reference, the guides and the OpenAPI description against the programs.
lignum_e2e_test(docs_test.cc)
target_compile_definitions(docs_test PRIVATE
  LIGNUM_SOURCE_DIR=std::filesystem::path\("${PROJECT_SOURCE_DIR}"\))

lignum_python_test(http_openapi FILE openapi_test.py LABELS http)
lignum_python_test(loki_migration LABELS http)
lignum_python_test(reference_pages)
if(NOT LIGNUM_SANITIZE)
  lignum_python_test(tutorial TIMEOUT 400)
endif()
