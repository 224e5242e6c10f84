# Backups and restores, in directories and in S3.
lignum_e2e_test(restore_test.cc LIBRARIES lignum_tail fmt::fmt LABELS stress)
target_compile_definitions(restore_test PRIVATE
  LIGNUM_BACKUPS_DIR="${CMAKE_CURRENT_SOURCE_DIR}/backups")

lignum_python_test(backup_security TIMEOUT 180)
if(NOT LIGNUM_SANITIZE)
  lignum_python_test(s3_roles TIMEOUT 120)
  lignum_python_test(backup_s3 FILE s3_test.py TIMEOUT 400)
endif()
