#pragma once

// Changes the content of a column file and gives it valid checksums, so that the change reaches the
// decoders. Shared by the tests and the fuzz target.

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/function_ref.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "storage/columns/block_header.h"
#include "storage/columns/column_file.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"
#include "storage/columns/read_only_file.h"
#include "storage/columns/search/column_search.h"
#include "storage/query/count_types.h"
#include "storage/query/exec/count_sink.h"
#include "storage/query/pipeline/executor.h"
#include "storage/query/pipeline/pipeline.h"
#include "storage/query/query.h"
#include "tests/storage/columns/search_oracle.h"
#include "tests/storage/columns/segment_builder.h"

namespace lignum::columns::fixture {

// Copies a valid file part by part. `edit` is called with the uncompressed content of each part.
class FileForger {
 public:
  using Edit = FunctionRef<void(std::vector<std::byte>& part)>;

  FileForger(const Payload& original, Edit edit)
      : file_(original),
        header_(
            decode_file_header(original.bytes().first(kFileHeaderBytes)).value_or(FileHeader())),
        old_metadata_(file_, header_.key, header_.first_metadata()),
        old_body_(file_, header_.key, header_.body()),
        metadata_(header_.key),
        body_(header_.key),
        edit_(edit) {}

  [[nodiscard]] std::vector<std::byte> forge() {
    Head head = must(decode_head(must(old_metadata_.read(header_.head)), header_.version));
    head.dictionary = put(must(old_metadata_.read(head.dictionary)), metadata_);
    for (SegmentPart& page : head.frame_pages) {
      page.part = put(must(old_metadata_.read(page.part)), metadata_);
    }
    for (SegmentPart& chunk : head.plain_chunks) copy(chunk.part);
    for (BlockInfo& block : head.blocks) {
      block.header = copy_block(block.header);
      block.has_keys = false;
    }
    copy(head.counts);
    header_.head = put(encode_head(head, header_.version).bytes(), metadata_);
    header_.metadata_bytes = static_cast<std::uint32_t>(metadata_.size());
    header_.body_bytes = body_.size();
    std::vector<std::byte> out(header_.file_bytes());
    std::ranges::copy(encode_file_header(header_), out.begin());
    std::ranges::copy(metadata_.bytes(), std::span(out).subspan(kFileHeaderBytes).begin());
    std::ranges::copy(body_.bytes(), std::span(out).subspan(header_.body().position).begin());
    return out;
  }

 private:
  PartLocation put(Bytes content, RegionWriter& region) {
    std::vector<std::byte> part(content.begin(), content.end());
    if (!part.empty()) edit_(part);
    return part.empty() ? PartLocation() : region.append_uncompressed(part);
  }
  void copy(PartLocation& part) { part = put(must(old_body_.read(part)), body_); }
  PartLocation copy_block(const PartLocation& location) {
    BlockHeader block = must(decode_block_header(must(old_body_.read(location))));
    for (ChunkLocation& chunk : block.chunks) {
      copy(chunk.codes);
      copy(chunk.variables);
    }
    copy(block.row_shapes);
    copy(block.row_times);
    copy(block.plain);
    copy(block.message_sizes);
    return put(encode_block_header(block).bytes(), body_);
  }

  const MemoryFile file_;
  FileHeader header_;
  const FileRegion old_metadata_;
  const FileRegion old_body_;
  RegionWriter metadata_;
  RegionWriter body_;
  Edit edit_;
};

// Together, these read blocks in every way.
inline const std::vector<query::Pipeline>& sample_plans() {
  static const std::vector<query::Pipeline> kPlans = {
      must(query::Pipeline::parse("* | stats count(), max(b), min(status) by a, _stream")),
      must(query::Pipeline::parse("* | json | where -b=1 | stats count() by a, id")),
      must(query::Pipeline::parse("* | patterns")),
      must(query::Pipeline::parse("* | sort a | limit 3"))};
  return kPlans;
}

// Reads, searches and counts a file of any content. Any result is acceptable; a crash is not.
inline void exercise(const std::shared_ptr<const ColumnReader>& reader) {
  static const query::Query kQuery = must(query::Query::parse(
      R"(error OR *1* OR host=web1 OR status>=500 OR level:warn OR a.b=x OR _line=~"b.:2")"));
  std::vector<std::byte> bytes(std::min<std::uint64_t>(reader->head().segment_bytes, 1 << 20));
  CHECK(ColumnFile(reader).read_at(0, bytes) == bytes.size());
  CHECK(reader->check());
  const auto scan = [&reader](const query::Query& filter, auto sink) {
    ColumnSearch search(reader, filter);
    for (const auto& [block, parts] : runs_by_block(*reader)) (void)scan_block(search, parts, sink);
  };
  const query::Query& everything = sample_plans().front().filter();
  for (const auto& [block, parts] : runs_by_block(*reader)) {
    ColumnSearch search(reader, everything);
    const auto found = search.select(parts);
    if (found && !found->rows.empty()) (void)found->block->message_sizes(found->rows);
  }
  scan(kQuery,
       query::CountSink({.interval = kSecond, .level = true, .field = "id", .of = "status"}));
  scan(everything, query::CountSink(CountBy{.field = "host"}));
  scan(everything, query::CountSink(CountBy{.level = true}));
  for (const query::Pipeline& plan : sample_plans())
    scan(everything, query::PipelineExecutor(plan, {}));
}

}  // namespace lignum::columns::fixture
