# The settings of streams, and their effects: retention, compaction, growth and erasure.
lignum_python_test(apply)
lignum_python_test(compaction)
foreach(test busy_shards disk_limit erase growth retention_text topic_config undo units)
  lignum_python_test(${test} TIMEOUT 180)
endforeach()
