#include "storage/log/column_bundle.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <span>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "raft/entry.h"
#include "storage/columns/column_file.h"
#include "storage/columns/column_reader.h"
#include "storage/columns/column_writer.h"
#include "storage/columns/file_head.h"
#include "storage/columns/frame_page.h"
#include "storage/columns/key_extractor.h"
#include "storage/columns/read_only_file.h"
#include "storage/format/byte_order.h"
#include "storage/format/feature_level.h"
#include "storage/format/frame_codec.h"
#include "storage/format/log_position.h"
#include "storage/format/segment_index.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_builder.h"

namespace lignum::storage {

namespace {

constexpr SegmentId kBundleSegment{std::numeric_limits<std::uint64_t>::max()};
// One thread converts the records of all users, so a few kilobytes must not cost it seconds.
// Batches that expand further are only stored whole, and the searches that read them pay for that.
constexpr std::size_t kBundleExpansionMax = 32;
// A sidecar begins with: magic u32, bytes of the bundle that it omits u32, tier version i64.
constexpr std::uint32_t kSidecarMagic = 0x534E474C;  // "LGNS"
constexpr std::size_t kSidecarHeaderBytes = 16;

// A bundle has no manifest, so its writer and its readers derive this from the entry headers.
struct BundleLayout {
  // The incarnation is the group's id, which, unlike the real one, survives a restore.
  explicit BundleLayout(GroupId id) : group(id.value()) {}

  Result<void> add(const EntryHeader& header) {
    RetainedItem item;
    item.entry.header = header;
    TRY(advance_segment(record, group, item));
    const std::size_t bytes = frame_bytes(kEntryHeaderBytes, header.payload_bytes);
    index->add(header, static_cast<std::uint32_t>(record.frames_end),
               static_cast<std::uint32_t>(bytes));
    record.frames_end += bytes;
    return {};
  }

  SegmentPtr seal(std::string name, std::shared_ptr<const columns::ColumnReader> reader) {
    record.footer_at = round_up_to_block(record.frames_end);
    record.footer_bytes = index->encoded_bytes();
    record.file_bytes = record.footer_at + round_up_to_block(record.footer_bytes);
    auto segment = std::make_shared<Segment>(SegmentOwner{.group = group}, record, std::move(name),
                                             std::move(reader));
    segment->seal(record, index);
    return segment;
  }

  GroupIncarnation group;
  SegmentRecord record{.id = kBundleSegment, .sealed = true, .frames_end = kFramesStart};
  std::shared_ptr<SegmentIndex> index = std::make_shared<SegmentIndex>();
};

// The plain segment of a bundle. Its frames are encoded as they are read, so that the batches are
// not in memory twice.
class PlainBundleFile final : public columns::ReadOnlyFile {
 public:
  PlainBundleFile(GroupId group, const BundleLayout& layout, std::span<const Entry> entries)
      : layout_(layout),
        entries_(entries),
        header_(encode_segment_header(
            {.group = group, .incarnation = layout.group, .segment = kBundleSegment})),
        footer_(layout.index->encode(layout.group, kBundleSegment)) {}

  Result<std::size_t> read_at(std::uint64_t position, std::span<std::byte> out) const override {
    const std::uint64_t end = std::min(position + out.size(), layout_.record.file_bytes);
    const auto fill = [&](std::uint64_t at, Bytes bytes) {
      const std::uint64_t from = std::max(position, at);
      const std::uint64_t to = std::min(end, at + bytes.size());
      if (from < to) std::copy_n(&bytes[from - at], to - from, &out[from - position]);
    };
    std::ranges::fill(out, std::byte{0});
    fill(0, header_.bytes());
    fill(layout_.record.footer_at, footer_);
    const std::vector<IndexEntry>& frames = layout_.index->entries();
    auto frame = std::ranges::partition_point(
        frames, [&](const IndexEntry& each) { return each.position + each.bytes <= position; });
    for (std::vector<std::byte> bytes; frame != frames.end() && frame->position < end; ++frame) {
      bytes.resize(frame->bytes);
      const std::uint64_t at = frame->position;
      encode_entry({.segment = kBundleSegment, .position = at, .flushed = at},
                   entries_[frame->index.value() - 1], bytes);
      fill(at, bytes);
    }
    return end - std::min(end, position);
  }
  Result<std::uint64_t> size() const override { return layout_.record.file_bytes; }

 private:
  const BundleLayout& layout_;
  const std::span<const Entry> entries_;
  const AlignedBuffer header_;
  const std::vector<std::byte> footer_;
};

// Receives the column file.
struct BundleOutputFile final : File {
  Result<std::size_t> read_at(std::uint64_t position, std::span<std::byte> out) const override {
    return columns::MemoryFile(Payload(nullptr, content)).read_at(position, out);
  }
  Result<void> write_at(std::uint64_t position, Bytes data) override {
    TRY(resize(std::max<std::uint64_t>(content.size(), position + data.size())));
    std::ranges::copy(data, std::span(content).subspan(position).begin());
    return {};
  }
  Result<void> resize(std::uint64_t bytes) override {
    content.resize(bytes);
    return {};
  }
  Result<void> sync() override { return {}; }
  Result<std::uint64_t> size() const override { return content.size(); }
  [[nodiscard]] bool direct() const override { return false; }

  std::vector<std::byte> content;
};

// Reads as a bundle whose beginning is unreadable, so that ColumnReader uses the second copies of
// the header and the metadata.
class SidecarFile final : public columns::ReadOnlyFile {
 public:
  explicit SidecarFile(const Payload& sidecar)
      : omitted_(load_le<std::uint32_t>(sidecar.bytes(), 4)),
        rest_(sidecar.slice(kSidecarHeaderBytes, sidecar.size() - kSidecarHeaderBytes)) {}

  Result<std::size_t> read_at(std::uint64_t position, std::span<std::byte> out) const override {
    if (position < omitted_) return fail(kNotInSidecar, "the bundle has not been downloaded");
    return rest_.read_at(position - omitted_, out);
  }
  Result<std::uint64_t> size() const override { return omitted_ + *rest_.size(); }

 private:
  const std::uint64_t omitted_;
  const columns::MemoryFile rest_;
};

std::unique_ptr<File> bundle_file_of(const Payload& object) {
  if (object.size() > kSidecarHeaderBytes &&
      load_le<std::uint32_t>(object.bytes(), 0) == kSidecarMagic) {
    return std::make_unique<SidecarFile>(object);
  }
  return std::make_unique<columns::MemoryFile>(object);
}

Result<Payload> convert_bundle(const File& plain, const BundleLayout& layout,
                               const columns::ColumnWriterOptions& options) {
  BundleOutputFile out;
  TRY(columns::write_column_file(plain,
                                 {.group = layout.group,
                                  .segment = kBundleSegment,
                                  .frames_end = layout.record.frames_end,
                                  .footer_position = layout.record.footer_at},
                                 options, out));
  Payload bundle(std::move(out.content));
  TRY_ASSIGN(reader, columns::ColumnReader::open(bundle_file_of(bundle)));
  TRY(columns::verify_column_file(columns::ColumnFile(reader), plain,
                                  [] { return Result<void>(); }));
  return bundle;
}

}  // namespace

Result<Payload> write_column_bundle(GroupId group, WallTime tier_version,
                                    std::span<const Entry> batches,
                                    const columns::KeyExtractor& search_keys) {
  CHECK(!batches.empty());
  BundleLayout layout(group);
  std::vector<Entry> entries(batches.begin(), batches.end());
  for (Entry& entry : entries) {
    EntryHeader& header = entry.header;
    header.group = layout.group;
    header.index = layout.record.after.id.index.next();
    header.term = Term(static_cast<std::uint64_t>(to_micros(tier_version)));
    header.previous_chain = layout.record.after.chain;
    header.original.reset();
    TRY(layout.add(header));
  }
  columns::ColumnWriterOptions options{.key = search_index_key(*layout.seal("", nullptr)),
                                       .version = columns::file_version_at(kTieringLevel),
                                       .extractor = search_keys,
                                       .expansion_max = kBundleExpansionMax,
                                       .caller_verifies = true};
  const PlainBundleFile plain(group, layout, entries);
  if (auto bundle = convert_bundle(plain, layout, options)) return bundle;
  // The writer now finds the batches that it cannot rebuild, so that the others stay searchable.
  options.caller_verifies = false;
  if (auto bundle = convert_bundle(plain, layout, options)) return bundle;
  // Records that the columns cannot represent must not stop all backups. With this limit the
  // batches are stored whole, and searches read them.
  options.batch_bytes_max = 0;
  return convert_bundle(plain, layout, options);
}

Result<Payload> write_sidecar(const Payload& bundle, WallTime tier_version) {
  TRY_ASSIGN(reader, columns::ColumnReader::open(bundle_file_of(bundle)));
  const std::uint64_t omitted = reader->header().body().position + reader->head().counts.position;
  if (omitted > bundle.size()) return fail(Errc::kCorrupt, "corrupt bundle: it is truncated");
  std::vector<std::byte> sidecar(kSidecarHeaderBytes);
  store_le<std::uint32_t>(sidecar, 0, kSidecarMagic);
  store_le<std::uint32_t>(sidecar, 4, static_cast<std::uint32_t>(omitted));
  store_le<std::uint64_t>(sidecar, 8, static_cast<std::uint64_t>(to_micros(tier_version)));
  const Bytes rest = bundle.bytes().subspan(omitted);
  sidecar.insert(sidecar.end(), rest.begin(), rest.end());
  return Payload(std::move(sidecar));
}

Result<SegmentPtr> open_column_bundle(GroupId group, const Payload& object, std::string name,
                                      std::shared_ptr<columns::ColumnCache> cache) {
  const auto opened = columns::ColumnReader::open(bundle_file_of(object));
  if (!opened && opened.error().code() == Errc::kUnsupported) {
    return fail(Errc::kUnsupported,
                "the bundle was written by a newer version of Lignum; upgrade to read it");
  }
  if (!opened) return fail(Errc::kCorrupt, "corrupt bundle: invalid header");
  const columns::ColumnReader& reader = **opened;
  BundleLayout layout(group);
  for (std::size_t page = 0; page < reader.head().frame_pages.size(); ++page) {
    const auto frames = reader.read_frame_page(page);
    const auto add = [&](const columns::StoredFrame& stored) {
      const auto* const header = std::get_if<EntryHeader>(&stored.frame.body);
      return header != nullptr && header->kind == EntryKind::kBatch && layout.add(*header);
    };
    if (!frames || !std::ranges::all_of(*frames, add)) {
      return fail(Errc::kCorrupt, "corrupt bundle: its frames are invalid, or of another group");
    }
  }
  SegmentPtr segment = layout.seal(std::move(name), *opened);
  segment->set_compressed(reader.stored_bytes(), std::move(cache));
  return segment;
}

Result<std::vector<Entry>> read_column_bundle(const Segment& bundle,
                                              const CopyableFunction<bool(ShardKey)>& wanted) {
  TRY_ASSIGN(index, bundle.load_index());
  std::vector<Location> locations;
  for (const auto& [key, entries] : index->shards()) {
    if (wanted && !wanted(key)) continue;
    for (const ShardEntry& entry : entries)
      locations.push_back({.position = entry.position, .bytes = entry.bytes});
  }
  std::ranges::sort(locations, {}, &Location::position);
  TRY_ASSIGN(batches, bundle.read_intact(locations, std::numeric_limits<std::size_t>::max()));
  for (Entry& batch : batches) {
    batch.header.group = {};
    batch.header.index = {};
    batch.header.term = {};
    batch.header.previous_chain = {};
  }
  return batches;
}

}  // namespace lignum::storage
