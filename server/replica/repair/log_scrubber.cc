#include "server/replica/repair/log_scrubber.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <utility>

#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "storage/format/byte_order.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/log/transferable_log.h"

namespace lignum::server {

namespace {

using ScrubPositionBytes = std::array<std::byte, sizeof(std::uint64_t)>;

Result<Index> read_scrub_position(storage::Directory& directory) {
  TRY_ASSIGN(file, directory.open(storage::kScrubPositionFileName, storage::OpenMode::kRead));
  ScrubPositionBytes bytes{};
  TRY(file->read_at(0, bytes));
  return Index(load_le<std::uint64_t>(bytes));
}

Result<void> write_scrub_position(storage::Directory& directory, Index position) {
  TRY_ASSIGN(exists, directory.exists(storage::kScrubPositionFileName));
  TRY_ASSIGN(file,
             directory.open(storage::kScrubPositionFileName,
                            exists ? storage::OpenMode::kReadWrite : storage::OpenMode::kCreate));
  ScrubPositionBytes bytes{};
  store_le<std::uint64_t>(bytes, 0, position.value());
  return file->write_at(0, bytes);
}

}  // namespace

LogScrubber::LogScrubber(Deps deps) : deps_(std::move(deps)) {}

void LogScrubber::tick(MonotonicTime now) {
  if (busy_ || now < next_at_) return;
  const Index to = deps_.log.durable();
  if (at_ >= to) {
    at_ = Index();
    next_at_ = std::max(pass_began_ + deps_.pace.pass_interval, now + deps_.pace.chunk_interval);
    return;
  }
  if (at_ == Index()) {
    pass_began_ = now;
    save_at_ = now + kSaveInterval;
  }
  if (now >= save_at_ && deps_.may_save()) save_position(now);
  busy_ = true;
  deps_.env.run<Chunk>(
      Pool::kRead,
      [step = deps_.log.scrub(at_, to, deps_.pace.chunk_bytes), &directory = deps_.directory,
       load = !position_loaded_]() mutable -> Chunk {
        return {.reached = step(),
                .saved = load ? read_scrub_position(directory).value_or(Index()) : Index()};
      },
      lifetime_.guard([this, now, to](const Result<Chunk>& outcome) {
        busy_ = false;
        const std::uint64_t bytes = outcome && outcome->reached ? outcome->reached->bytes : 0;
        const auto chunks = std::max<std::uint64_t>(1, bytes / deps_.pace.chunk_bytes);
        next_at_ = now + static_cast<std::int64_t>(chunks) * deps_.pace.chunk_interval;
        if (outcome) on_read(*outcome, to);
      }));
}

void LogScrubber::save_position(MonotonicTime now) {
  save_at_ = now + kSaveInterval;
  // The directory of a removed replica is deleted on this pool too, and so only after this write.
  deps_.env.run(
      Pool::kBackground,
      [&directory = deps_.directory, at = at_] { return write_scrub_position(directory, at); },
      // After a failure, a restart merely repeats more of the pass.
      [](const Result<void>&) {});
}

void LogScrubber::on_read(const Chunk& chunk, Index to) {
  const Result<storage::Scrubbed>& reached = chunk.reached;
  if (!reached) {
    const Errc error_code = reached.error().code();
    if (error_code == Errc::kCorrupt || (error_code == Errc::kIo && ++failed_ == kTriesMax)) {
      deps_.on_corruption(reached.error());
    }
    return;
  }
  failed_ = 0;
  // No progress means that no entry in the remaining range is retained.
  at_ = reached->last > at_ ? reached->last : to;
  position_loaded_ = true;
  if (chunk.saved <= at_) return;
  at_ = chunk.saved;
  // It is unknown when the skipped entries were read, so the next pass is due already.
  pass_began_ -= deps_.pace.pass_interval;
}

}  // namespace lignum::server
