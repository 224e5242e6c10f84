# Checks the manual, the reference, the guides and the OpenAPI description against the programs.
lignum_test_sources(e2e_tests
  SOURCES
    docs_test.cc)

lignum_python_test(http_openapi FILE openapi_test.py LABELS http)
lignum_python_test(loki_migration LABELS http)
lignum_python_test(reference_pages)
if(NOT LIGNUM_SANITIZE)
  lignum_python_test(tutorial TIMEOUT 400)
endif()
