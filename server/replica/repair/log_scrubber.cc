#include "server/replica/repair/log_scrubber.h"

#include <algorithm>
#include <cstdint>
#include <expected>
#include <memory>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/base/env.h"
#include "storage/log/log.h"
#include "storage/log/log_position.h"

namespace lignum::server {

LogScrubber::LogScrubber(Deps deps) : deps_(std::move(deps)) {}

void LogScrubber::tick(std::int64_t now) {
  if (busy_ || now < next_at_) return;
  const Index to = deps_.log.durable();
  if (at_ >= to) {
    at_ = Index();
    ++passes_;
    next_at_ =
        std::max(pass_began_ + deps_.pace.pass_interval_us, now + deps_.pace.chunk_interval_us);
    return;
  }
  if (at_ == Index()) pass_began_ = now;
  busy_ = true;
  auto read = std::make_shared<storage::RetainedRead>(
      deps_.log.read_retained(at_, to, deps_.pace.chunk_bytes));
  auto reached = std::make_shared<Result<Index>>(at_);
  deps_.env.run(
      Pool::kRead,
      [read, reached]() -> Result<void> {
        const auto items = (*read)();
        if (!items) {
          *reached = std::unexpected(items.error());
        } else if (!items->empty()) {
          const storage::RetainedItem& last = items->back();
          *reached = last.skip_to ? last.skip_to->id.index : last.entry.header.index;
        }
        return {};
      },
      [this, alive = lifetime_.flag(), now, reached, to](const Result<void>& outcome) {
        if (!*alive) return;
        busy_ = false;
        next_at_ = now + deps_.pace.chunk_interval_us;
        if (outcome) on_read(*reached, to);
      });
}

void LogScrubber::on_read(const Result<Index>& reached, Index to) {
  if (!reached) {
    const Errc why = reached.error().code();
    if (why == Errc::kCorrupt || (why == Errc::kIo && ++failed_ == kTriesMax)) {
      deps_.on_corruption(reached.error());
    }
    return;
  }
  failed_ = 0;
  // No progress means that no entry in the remaining range is retained.
  at_ = *reached > at_ ? *reached : to;
}

}  // namespace lignum::server
