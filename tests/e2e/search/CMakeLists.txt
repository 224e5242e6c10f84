# Filters, pipelines and searches.
lignum_test_sources(e2e_tests
  SOURCES
    compressed_segment_test.cc)

foreach(test fields large_search pipelines read_logql search_progress)
  lignum_python_test(${test} TIMEOUT 180)
endforeach()
if(NOT LIGNUM_SANITIZE)
  lignum_python_test(wide_read TIMEOUT 180)
endif()
