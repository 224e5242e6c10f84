
# Codecs (checksums, hash chains, compression, record batches, levels) and the file system
# interface.
lignum_library(lignum_formats
  SOURCES
    format/checksums.cc
    format/compacted_chunk.cc
    format/compression.cc
    format/feature_level.cc
    io/disk_reserve.cc
    io/file.cc
    io/huge_page_pool.cc
    format/level.cc
    format/offset_set.cc
    format/owned_record.cc
    format/record_batch.cc
    format/record_batch_builder.cc
    format/record_batch_reader.cc
    format/record_codec.cc
    format/record_erasure.cc
    text/encoding.cc
    text/json_scanner.cc
    text/secret_hash.cc
    text/utf8.cc
    io/sleep.cc
    io/thread_name.cc
  PUBLIC lignum_base
  PRIVATE PkgConfig::ISAL PkgConfig::XXHASH PkgConfig::ZSTD PkgConfig::LZ4 PkgConfig::SNAPPY
          ZLIB::ZLIB fmt::fmt)

# The POSIX file system, and the checksummed state files of a node.
lignum_library(lignum_files
  SOURCES
    node/hard_state_block.cc
    node/hard_state_file.cc
    node/snapshot_file_transfer.cc
    node/leveldb_state_store.cc
    io/disk_pacer.cc
    io/file_reclaimer.cc
    io/posix_file.cc
    node/replica_list.cc
    io/write_mode_selector.cc
    node/identity_file.cc
    node/snapshot_file.cc
  PUBLIC lignum_formats
  PRIVATE leveldb::leveldb PkgConfig::XXHASH fmt::fmt)

# The frames and the footer of a segment.
lignum_library(lignum_segment_format
  SOURCES
    format/frame_codec.cc
    format/segment_index.cc
  PUBLIC lignum_formats
  PRIVATE fmt::fmt)

# Column files, which serve as search indexes: records stored as templates and variables.
lignum_library(lignum_columns
  SOURCES
    columns/block_header.cc
    columns/block_keys.cc
    columns/block_reader.cc
    columns/block_writer.cc
    columns/bloom_filter.cc
    columns/column_chunk.cc
    columns/column_copy.cc
    columns/column_file.cc
    columns/column_reader.cc
    columns/column_writer.cc
    columns/dictionary.cc
    columns/dictionary_builder.cc
    columns/file_builder.cc
    columns/file_head.cc
    columns/frame_page.cc
    columns/index_writer.cc
    columns/integer_codec.cc
    columns/json_splitter.cc
    columns/mapped_codes.cc
    columns/column_cache.cc
    columns/part_codec.cc
    columns/plain_chunk.cc
    columns/run_counts.cc
    columns/string_table.cc
    columns/value_splitter.cc
    columns/variable_list.cc
  PUBLIC lignum_segment_format lignum_formats Boost::headers
  PRIVATE PkgConfig::XXHASH PkgConfig::ZSTD fmt::fmt)

# The segmented, append-only log of a group.
lignum_library(lignum_log
  SOURCES
    log/retained_entry_reader.cc
    log/column_bundle.cc
    log/log_cleaner.cc
    log/log_contents.cc
    log/log_recovery.cc
    log/log_repair.cc
    log/log_replacement.cc
    log/staged_log.cc
    log/corruption_map.cc
    log/footer_set.cc
    log/segment.cc
    log/segment_builder.cc
    log/segment_list.cc
    log/segment_totals.cc
    log/shard_parts.cc
    log/shard_summaries.cc
    log/space_forecaster.cc
    log/space_ledger.cc
    log/summary_file.cc
    log/segment_preallocator.cc
    log/segment_remover.cc
    log/segment_transfer.cc
    log/segment_writer.cc
    log/segmented_log.cc
    log/segment_frame_scanner.cc
    log/idle_jobs.cc
    log/log_search.cc
    log/manifest.cc
  PUBLIC lignum_columns lignum_segment_format lignum_formats
  PRIVATE fmt::fmt)

# The offline verifier of a data directory.
lignum_library(lignum_verify
  SOURCES
    verify/verify.cc
    verify/verify_group.cc
    verify/verify_report.cc
    verify/verify_segment.cc
  PUBLIC lignum_files lignum_log
  PRIVATE fmt::fmt)

# Parses and prints sizes, durations and times.
lignum_library(lignum_text
  SOURCES
    text/address_range.cc
    text/cluster_settings.cc
    text/measure.cc
    text/regex_limit.cc
    text/spelling.cc
    text/stream_settings_text.cc
    text/stream_template.cc
    text/table_layout.cc
    text/time_buckets.cc
    text/units.cc
    text/time_zone.cc
    text/time_parser.cc
  PUBLIC lignum_base
  PRIVATE lignum_formats fmt::fmt ${CCTZ_LIBRARY})

# Extracts levels, timestamps and messages from third-party log formats.
lignum_library(lignum_parse
  SOURCES
    parse/container_log_parser.cc
    parse/json_members.cc
    parse/level_parser.cc
    parse/field_mapping.cc
    parse/json_record.cc
    parse/line_format.cc
    parse/line_parser.cc
    parse/trace_kind.cc
  PUBLIC lignum_base lignum_formats lignum_text Boost::json
  PRIVATE fmt::fmt PkgConfig::RE2)

# The query language of the command line and the nodes.
lignum_library(lignum_query
  SOURCES
    query/capture_pattern.cc
    query/condition.cc
    query/count_aggregation.cc
    query/exact_matching.cc
    query/exec/aggregator.cc
    query/exec/count_sink.cc
    query/exec/distinct_sketch.cc
    query/exec/edge_values.cc
    query/exec/key_table.cc
    query/json_document.cc
    query/json_normalization.cc
    query/exec/record_rows.cc
    query/exec/row_block.cc
    query/logfmt.cc
    query/mask.cc
    query/secret_scanner.cc
    query/written_pair.cc
    query/match_cancellation.cc
    query/parser.cc
    query/phrase.cc
    query/prefilter.cc
    query/query.cc
    query/record_source.cc
    query/statistic_format.cc
    query/decimal_sum.cc
    query/lexer.cc
    query/unicode.cc
    query/text_forms.cc
    query/matching.cc
    query/member_labels.cc
  PUBLIC lignum_base
  PRIVATE lignum_formats lignum_parse lignum_text fmt::fmt PkgConfig::RE2
          PkgConfig::UTF8PROC)

# The stages that follow the pipes of a query.
lignum_library(lignum_pipeline
  SOURCES
    query/pipeline/mapped_rows.cc
    query/pipeline/parsed_rows.cc
    query/pipeline/parser_map.cc
    query/pipeline/row_operator.cc
    query/pipeline/edit_stages.cc
    query/pipeline/executor.cc
    query/pipeline/field_reader.cc
    query/pipeline/math_expression.cc
    query/pipeline/message_pattern.cc
    query/pipeline/patterns_stage.cc
    query/pipeline/pipeline.cc
    query/pipeline/pushdown.cc
    query/pipeline/row_json.cc
    query/pipeline/sort_stage.cc
    query/pipeline/stage_parser.cc
    query/pipeline/stats_stage.cc
  PUBLIC lignum_formats lignum_query lignum_text
  PRIVATE lignum_parse fmt::fmt PkgConfig::RE2)

# Evaluates queries and counts on column files.
lignum_library(lignum_column_search
  SOURCES
    columns/search/block_field.cc
    columns/search/block_filter.cc
    columns/search/block_terms.cc
    columns/search/block_values.cc
    columns/search/column_rows.cc
    columns/search/column_search.cc
    columns/search/filter_keys.cc
    columns/search/run_values.cc
    columns/search/shape_classes.cc
    columns/search/term_matcher.cc
  PUBLIC lignum_columns lignum_query
  PRIVATE lignum_parse PkgConfig::RE2 PkgConfig::UTF8PROC PkgConfig::XXHASH fmt::fmt)

# Object stores for backups: a directory, or S3.
lignum_library(lignum_object FRONT_END
  SOURCES
    object/ca_bundle.cc
    object/directory_store.cc
    object/store_url.cc
    object/s3_credentials.cc
    object/s3_store.cc
  PUBLIC lignum_base
  PRIVATE lignum_files lignum_formats lignum_text Boost::headers fmt::fmt OpenSSL::Crypto PkgConfig::CURL)
