# Backups and restores, in directories and in S3.
lignum_test_sources(e2e_tests LABELS stress
  SOURCES
    restore_test.cc)

lignum_python_test(backup_security TIMEOUT 180)
if(NOT LIGNUM_SANITIZE)
  lignum_python_test(s3_roles TIMEOUT 120)
  lignum_python_test(backup_s3 FILE s3_test.py TIMEOUT 400)
endif()
