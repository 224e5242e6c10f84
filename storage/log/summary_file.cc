#include "storage/log/summary_file.h"

#include <fmt/format.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "raft/base/types.h"
#include "storage/format/byte_order.h"
#include "storage/format/checksums.h"
#include "storage/format/record_codec.h"
#include "storage/format/segment_index.h"
#include "storage/io/background_io.h"
#include "storage/io/file.h"
#include "storage/log/manifest.h"
#include "storage/log/segment.h"
#include "storage/log/segment_preallocator.h"
#include "storage/log/shard_summaries.h"
#include "storage/log/space_ledger.h"

namespace lignum::storage {

namespace {

// Increment this if the body of an item, or the encoding of ShardSummaries, changes. The items of
// other versions then fail their hashes.
constexpr std::uint64_t kSummaryVersion = 1;
// The segment ID, the hash and the length of the body.
constexpr std::size_t kItemHeaderBytes = 28;
// Limits what a corrupt length can allocate. A summary has about 40 bytes per shard.
constexpr std::uint32_t kItemBytesMax = std::uint32_t{16} << 20;
constexpr std::size_t kSummaryWriteBytes = std::size_t{1} << 20;

Hash128 hash_of_item(SegmentOwner owner, const SegmentRecord& record, Bytes body) {
  const Hash128 content = key_hash(body);
  const std::array traits = {kSummaryVersion,
                             owner.group.value(),
                             owner.node.value(),
                             record.id.value(),
                             record.before.chain.low,
                             record.before.chain.high,
                             record.after.chain.low,
                             record.after.chain.high,
                             record.frames_end,
                             record.footer_bytes,
                             content.low,
                             content.high};
  std::array<std::byte, sizeof traits> bytes{};
  for (std::size_t i = 0; i < traits.size(); ++i)
    store_le<std::uint64_t>(bytes, 8 * i, traits.at(i));
  return key_hash(bytes);
}

void append_item(std::vector<std::byte>& out, SegmentOwner owner, const SavedSegment& segment) {
  const std::size_t begin = out.size();
  out.resize(begin + kItemHeaderBytes);
  const auto put = [&out](std::uint64_t number) {
    append_varint(out, static_cast<std::int64_t>(number));
  };
  put(segment.compressed_bytes.value_or(0));
  put(segment.summary.entry_bytes);
  put(segment.summary.terms.size());
  for (const TermRun& run : segment.summary.terms) {
    put(run.first.value());
    put(run.term.value());
  }
  const Bytes shards = segment.summary.shards.encoded().bytes();
  out.insert(out.end(), shards.begin(), shards.end());
  const Bytes body = Bytes(out).subspan(begin + kItemHeaderBytes);
  const Hash128 hash = hash_of_item(owner, segment.record, body);
  store_le<std::uint64_t>(out, begin, segment.record.id.value());
  store_le<std::uint64_t>(out, begin + 8, hash.low);
  store_le<std::uint64_t>(out, begin + 16, hash.high);
  store_le<std::uint32_t>(out, begin + 24, static_cast<std::uint32_t>(body.size()));
}

Result<void> write_items(Directory& directory, const std::string& name,
                         const SegmentedLogOptions& options,
                         std::span<const SavedSegment> segments) {
  Reservation space = options.reservation(SpaceUse::kDeferrable);
  TRY_ASSIGN(file, directory.open(name, OpenMode::kCreate));
  std::vector<std::byte> pending;
  std::uint64_t written = 0;
  for (const SavedSegment& segment : segments) {
    append_item(pending, options.owner(), segment);
    if (pending.size() < kSummaryWriteBytes && &segment != &segments.back()) continue;
    TRY(space.ensure(directory, pending.size()));
    TRY(file->write_at(written, pending));
    space.on_written(pending.size());
    written += pending.size();
    pending.clear();
  }
  // The file need not be durable. But this writes it in pieces between the flushes of the logs,
  // whereas the rename would make ext4 write all of it at once.
  return file->sync();
}

}  // namespace

Result<void> write_summary_file(Directory& directory, const SegmentedLogOptions& options,
                                std::span<const SavedSegment> segments) {
  const BackgroundIo background;
  const std::string unfinished = fmt::format("{}{}", kSummaryFileName, kUnfinishedSuffix);
  Result<void> outcome = write_items(directory, unfinished, options, segments);
  if (outcome) outcome = directory.rename(unfinished, kSummaryFileName);
  if (!outcome) (void)directory.remove(unfinished);
  return outcome;
}

SummaryFile::SummaryFile(Directory& directory, SegmentOwner owner) : owner_(owner) {
  const auto file = directory.open(kSummaryFileName, OpenMode::kRead);
  std::array<std::byte, kItemHeaderBytes> header{};
  for (std::uint64_t at = 0; file && (*file)->read_at(at, header) == header.size();) {
    const auto bytes = load_le<std::uint32_t>(header, 24);
    if (bytes == 0 || bytes > kItemBytesMax) return;
    // Each body has its own allocation, which its segment keeps.
    std::vector<std::byte> body(bytes);
    if ((*file)->read_at(at + header.size(), body) != body.size()) return;
    at += header.size() + bytes;
    items_[SegmentId(load_le<std::uint64_t>(header, 0))] = {
        .hash = {.low = load_le<std::uint64_t>(header, 8),
                 .high = load_le<std::uint64_t>(header, 16)},
        .body = Payload(std::move(body))};
  }
}

std::optional<SavedSegment> SummaryFile::take(const SegmentRecord& record) {
  const auto item = items_.extract(record.id);
  if (item.empty()) return std::nullopt;
  const Payload& body = item.mapped().body;
  if (item.mapped().hash != hash_of_item(owner_, record, body.bytes())) return std::nullopt;
  RecordCursor in(body.bytes());
  const auto get = [&in] { return static_cast<std::uint64_t>(in.varint()); };
  SavedSegment saved{.record = record, .summary = {}, .compressed_bytes = get()};
  if (saved.compressed_bytes == 0U) saved.compressed_bytes.reset();
  saved.summary.entry_bytes = get();
  saved.summary.terms.resize(get());
  for (TermRun& run : saved.summary.terms) run = {.first = Index(get()), .term = Term(get())};
  const std::size_t rest = in.remaining().size();
  saved.summary.shards = ShardSummaries(body.slice(body.size() - rest, rest));
  return saved;
}

}  // namespace lignum::storage
