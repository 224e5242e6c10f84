
# Pure codecs: checksums, chains, compression, record batches, levels; and the seam to the file
# system.
lignum_library(lignum_formats
  SOURCES
    format/checksums.cc
    format/compression.cc
    format/disk_reserve.cc
    format/file.cc
    format/level.cc
    format/record_batch.cc
    format/record_batch_builder.cc
    format/record_batch_reader.cc
    format/record_codec.cc
    format/utf8.cc
  PUBLIC lignum_vocabulary
  PRIVATE PkgConfig::ISAL PkgConfig::XXHASH PkgConfig::ZSTD PkgConfig::LZ4 PkgConfig::SNAPPY
          ZLIB::ZLIB fmt::fmt)

# The file system, and the small self-checking files of a node.
lignum_library(lignum_files
  SOURCES
    node/hard_state_block.cc
    node/hard_state_file.cc
    node/image_transfer.cc
    node/leveldb_state_store.cc
    node/posix_file.cc
    node/replica_list.cc
    node/write_trial.cc
  APART
    node/identity_file.cc
    node/snapshot_image.cc
  PUBLIC lignum_formats
  PRIVATE leveldb::leveldb PkgConfig::XXHASH fmt::fmt)

# What a search knows of a segment without reading it.
lignum_library(lignum_finder
  SOURCES
    finder/finder.cc
    finder/finder_version.cc
    finder/finder_writer.cc
  PUBLIC lignum_formats
  PRIVATE PkgConfig::UTF8PROC)

# The segmented, append-only log of a group.
lignum_library(lignum_log
  SOURCES
    log/kept_entries.cc
    log/log_cleaner.cc
    log/log_reads.cc
    log/log_recovery.cc
    log/log_repair.cc
    log/log_replacement.cc
    log/log_stage.cc
    log/log_survey.cc
    log/segment.cc
    log/segment_preparation.cc
    log/segment_writer.cc
    log/segmented_log.cc
    log/segment_frames.cc
    log/idle_jobs.cc
    log/log_search.cc
    log/packed_file.cc
  APART
    log/segment_index.cc
    log/manifest.cc
    log/frame_codec.cc
  PUBLIC lignum_finder lignum_formats
  PRIVATE fmt::fmt)

# The offline checker of a data directory.
lignum_library(lignum_scrub
  SOURCES
    scrub/scrub.cc
    scrub/scrub_group.cc
    scrub/scrub_report.cc
  APART
    scrub/scrub_segment.cc
  PUBLIC lignum_files lignum_log
  PRIVATE fmt::fmt)
