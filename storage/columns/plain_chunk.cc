#include "storage/columns/plain_chunk.h"

#include <algorithm>
#include <cstdint>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/columns/file_head.h"
#include "storage/columns/part_codec.h"

namespace lignum::columns {

Result<void> PlainChunkWriter::add(std::uint64_t position, Bytes bytes) {
  CHECK(extents_.empty() || extents_.back().end() <= position);
  while (!bytes.empty()) {
    const Bytes taken = bytes.first(std::min(bytes.size(), kPlainChunkBytesMax - bytes_.size()));
    extents_.push_back({.position = position, .bytes = taken.size()});
    bytes_.insert(bytes_.end(), taken.begin(), taken.end());
    position += taken.size();
    bytes = bytes.subspan(taken.size());
    if (bytes_.size() == kPlainChunkBytesMax) TRY(flush());
  }
  return {};
}

Result<std::vector<SegmentPart>> PlainChunkWriter::finish() {
  if (!extents_.empty()) TRY(flush());
  return std::move(chunks_);
}

Result<void> PlainChunkWriter::flush() {
  const std::uint64_t begin = extents_.front().position;
  std::uint64_t end = begin;
  PartEncoder out;
  out.number(extents_.size());
  for (const FileRange& extent : extents_) {
    out.number(extent.position - end);
    out.number(extent.bytes);
    end = extent.end();
  }
  out.raw(bytes_);
  TRY_ASSIGN(part, region_.append(out));
  chunks_.push_back({.range = {.position = begin, .bytes = end - begin}, .part = part});
  extents_.clear();
  bytes_.clear();
  return {};
}

Result<std::vector<Extent>> decode_plain_chunk(Bytes bytes, FileRange range) {
  PartDecoder in(bytes);
  std::vector<FileRange> ranges(in.count(kPlainChunkBytesMax));
  std::uint64_t end = range.position;
  for (FileRange& each : ranges) {
    each.position = end + in.bounded<std::uint64_t>(range.end() - end);
    each.bytes = in.bounded<std::uint64_t>(range.end() - each.position);
    end = each.end();
  }
  std::vector<Extent> extents;
  extents.reserve(ranges.size());
  for (const FileRange& each : ranges) {
    extents.push_back({.position = each.position, .bytes = in.raw(each.bytes)});
  }
  TRY(in.finish("plain chunk"));
  return extents;
}

}  // namespace lignum::columns
