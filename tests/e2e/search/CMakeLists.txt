# Filters, pipelines and searches.
lignum_e2e_test(compressed_segment_test.cc LIBRARIES fmt::fmt)

foreach(test fields large_search pipelines read_logql search_progress)
  lignum_python_test(${test} TIMEOUT 180)
endforeach()
if(NOT LIGNUM_SANITIZE)
  lignum_python_test(wide_read TIMEOUT 180)
endif()
