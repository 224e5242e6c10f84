# Tiered storage.
lignum_python_test(tier_clone)
lignum_python_test(tier_publish)
lignum_python_test(tier_readers TIMEOUT 180)
lignum_python_test(tier_settings TIMEOUT 180)
if(NOT LIGNUM_SANITIZE)
  lignum_python_test(tier_console TIMEOUT 400)
  lignum_python_test(tier_s3 TIMEOUT 400)
endif()
