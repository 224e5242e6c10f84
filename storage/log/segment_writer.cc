#include "storage/log/segment_writer.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <utility>
#include <variant>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "storage/io/file.h"
#include "storage/io/huge_page_pool.h"
#include "storage/log/manifest.h"

namespace lignum::storage {

namespace {

// One block is contiguous even on the heap, so idle logs leave the huge pages to the busy ones.
constexpr std::size_t kBufferBytesMin = kBlockBytes;
constexpr std::size_t kSpareBytesMax = std::size_t{2} << 20;

}  // namespace

SegmentWriter::SegmentWriter(std::shared_ptr<File> file, std::uint64_t end, Bytes partial)
    : file_(std::move(file)),
      end_(end),
      taken_end_(end),
      start_(end / kBlockBytes * kBlockBytes),
      buffer_(AlignedBuffer::for_overwrite(kBufferBytesMin)) {
  CHECK(partial.size() == end_ - start_);
  std::copy(partial.begin(), partial.end(), buffer_.span().begin());
}

std::span<std::byte> SegmentWriter::space(std::size_t bytes) {
  const std::size_t used = end_ - start_;
  // The pool rounds up to a power of two, so the buffer at least doubles.
  if (buffer_.size() < used + bytes) replace_buffer(huge_page_buffer(used + bytes));
  return buffer_.span().subspan(used, bytes);
}

void SegmentWriter::replace_buffer(AlignedBuffer other) {
  std::copy_n(buffer_.bytes().begin(), end_ - start_, other.span().begin());
  buffer_ = std::move(other);
}

void SegmentWriter::shrink() {
  CHECK(!dirty());
  spare_ = AlignedBuffer();
  if (buffer_.size() > kBufferBytesMin)
    replace_buffer(AlignedBuffer::for_overwrite(kBufferBytesMin));
}

void SegmentWriter::advance(std::size_t bytes) { end_ += bytes; }

BlockWrite SegmentWriter::take() {
  const std::size_t used = end_ - start_;
  const std::size_t partial = used % kBlockBytes;
  AlignedBuffer next = spare_.size() != 0 ? std::exchange(spare_, AlignedBuffer())
                                          : AlignedBuffer::for_overwrite(kBufferBytesMin);
  std::fill_n(buffer_.span().begin() + static_cast<std::ptrdiff_t>(used),
              round_up_to_block(used) - used, std::byte{0});
  std::copy_n(buffer_.bytes().begin() + static_cast<std::ptrdiff_t>(used - partial), partial,
              next.span().begin());
  BlockWrite write{.file = file_,
                   .position = start_,
                   .buffer = std::exchange(buffer_, std::move(next)),
                   .bytes = round_up_to_block(used)};
  start_ += used - partial;
  taken_end_ = end_;
  return write;
}

void SegmentWriter::give_back(AlignedBuffer buffer) {
  if (buffer.size() <= kSpareBytesMax && buffer.size() > spare_.size()) spare_ = std::move(buffer);
}

Result<void> LogFlush::run_step(Step& step) {
  if (auto* write = std::get_if<BlockWrite>(&step)) {
    return write->file->write_at(write->position, write->buffer.bytes().first(write->bytes));
  }
  if (auto* sync = std::get_if<SyncFile>(&step)) return sync->file->sync();
  if (auto* change = std::get_if<CopyableFunction<void(Manifest&)>>(&step)) {
    return manifest_->edit(*change);
  }
  if (auto* removal = std::get_if<RemoveFile>(&step)) {
    remover_->remove(removal->segment);
    return {};
  }
  return directory_.sync();
}

Result<void> LogFlush::run() {
  for (; next_ < steps_.size(); ++next_) TRY(run_step(steps_[next_]));
  return {};
}

AlignedBuffer LogFlush::take_buffer() {
  AlignedBuffer largest;
  for (Step& step : steps_) {
    auto* write = std::get_if<BlockWrite>(&step);
    if (write != nullptr && write->buffer.size() > largest.size()) {
      largest = std::move(write->buffer);
    }
  }
  return largest;
}

}  // namespace lignum::storage
