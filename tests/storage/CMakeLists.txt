lignum_test(disk_reserve_tests SOURCES io/disk_reserve_test.cc LIBRARIES lignum_sim LABELS unit)
lignum_test(formats_tests
  SOURCES format/checksum_test.cc format/compression_test.cc format/level_test.cc
    format/record_batch_test.cc format/record_erasure_test.cc
  LIBRARIES lignum_formats LABELS unit)
lignum_test(files_tests
  SOURCES node/hard_state_test.cc node/snapshot_file_transfer_test.cc io/posix_file_test.cc
    node/replica_list_test.cc node/snapshot_file_test.cc node/identity_test.cc
    io/background_io_test.cc
    io/huge_page_pool_test.cc
  LIBRARIES lignum_files lignum_sim Threads::Threads
  LABELS "unit;threads;stress")
lignum_test(state_store_tests
  SOURCES node/state_store_test.cc LIBRARIES lignum_files leveldb::leveldb LABELS "unit;stress")

lignum_test(log_tests
  SOURCES log/log_crash_test.cc log/log_flush_test.cc log/log_random_test.cc log/log_rebuild_test.cc
    log/many_segments_test.cc log/segment_merge_test.cc log/summary_file_test.cc
    log/log_files_test.cc log/log_read_corruption_test.cc log/log_repair_test.cc
    log/log_restore_test.cc log/segment_preallocator_test.cc log/segmented_log_test.cc
    log/segment_transfer_test.cc
    log/log_corruption_test.cc
  LIBRARIES lignum_log lignum_sim
  LABELS "unit;stress")
lignum_test(compressed_segment_tests
  SOURCES log/compressed_segment_test.cc LIBRARIES lignum_verify lignum_sim LABELS "unit;stress")
lignum_test(columns_tests
  SOURCES columns/codec_test.cc columns/column_file_test.cc columns/column_search_test.cc
    columns/column_rows_test.cc columns/search_index_test.cc
  LIBRARIES lignum_column_search lignum_pipeline lignum_parse fmt::fmt LABELS "unit;stress")
lignum_test(storage_verify_tests
  SOURCES verify/verify_test.cc verify/verify_corruption_test.cc
  LIBRARIES lignum_verify lignum_sim LABELS "unit;stress")

lignum_test(encoding_tests SOURCES text/encoding_test.cc LIBRARIES lignum_formats LABELS unit)
lignum_test(object_tests SOURCES object/ca_bundle_test.cc LIBRARIES lignum_object LABELS unit)
lignum_test(query_tests
  SOURCES query/fields_test.cc query/match_cancellation_test.cc query/query_test.cc
  LIBRARIES lignum_query lignum_formats lignum_parse LABELS unit)
lignum_test(pipeline_tests
  SOURCES query/exec/sinks_test.cc query/pipeline/approximation_test.cc query/pipeline/patterns_test.cc
    query/pipeline/pushdown_test.cc query/pipeline/random_pipeline_test.cc
    query/pipeline/computed_fields_test.cc query/pipeline/random_plan_test.cc
    query/pipeline/stage_parser_test.cc query/pipeline/stages_test.cc
  LIBRARIES lignum_pipeline lignum_column_search lignum_formats PkgConfig::RE2 PkgConfig::XXHASH
  LABELS "unit;stress")
lignum_test(parse_tests
  SOURCES parse/container_log_parser_test.cc parse/json_record_test.cc parse/line_parser_test.cc
  LIBRARIES lignum_parse LABELS unit)
