#include "server/replica/disk_space_guard.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/buggify.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "raft/entry.h"
#include "raft/messages.h"
#include "server/base/env.h"
#include "server/replica/housekeeper.h"
#include "storage/log/log_space.h"
#include "storage/log/space_ledger.h"

namespace lignum::server {

namespace {

// Maximum that several entries take from the reserve at a time. A trim is much smaller.
constexpr std::size_t kReserveBytes = 2048;

// Returns the log space that the entries in `message` need; 0 for other messages.
std::size_t space_needed(const raft::Message& message) {
  const auto* const append = std::get_if<raft::AppendEntries>(&message.body);
  std::size_t bytes = 0;
  if (append == nullptr) return bytes;
  for (const Entry& entry : append->entries) bytes += entry.payload.size() + kLogEntryOverheadBytes;
  return bytes;
}

}  // namespace

DiskSpaceGuard::DiskSpaceGuard(const Deps& deps, Host& host)
    : group_(deps.group),
      env_(deps.env),
      log_(deps.log),
      housekeeper_(deps.housekeeper),
      host_(host) {}

bool DiskSpaceGuard::claim(std::size_t bytes, std::size_t all) {
  if (!log_.prepare_error() || all <= log_.space_in_segment()) return false;
  claimed_ = true;
  if (!large_commands_ || bytes + kLogEntryOverheadBytes <= kReserveBytes) return false;
  log_.expect(all, storage::SpaceUse::kTrims);
  return true;
}

storage::SpaceStatus DiskSpaceGuard::space(std::size_t bytes, EntryUse use) {
  storage::SpaceStatus found = storage::SpaceStatus::kPreparing;
  if (housekeeper_.backlogged(use)) {
    host_.wake_by(housekeeper_.force_checkpoint());
  } else {
    const std::size_t total_bytes = unstaged_bytes_ + bytes + kLogEntryOverheadBytes;
    const bool large = use == EntryUse::kFreesSpace && claim(bytes, total_bytes);
    found = use == EntryUse::kTakesSpace ? log_.space(total_bytes)
                                         : log_.housekeeping_space(total_bytes);
    if (large && found == storage::SpaceStatus::kNoSpace) found = storage::SpaceStatus::kPreparing;
    if (use == EntryUse::kFreesSpace && claimed_ && found != storage::SpaceStatus::kReady &&
        bytes + kLogEntryOverheadBytes <= kReserveBytes) {
      housekeeper_.free_command_segments(found == storage::SpaceStatus::kNoSpace);
    }
  }
  if (found == storage::SpaceStatus::kReady) return found;
  missed_ = bytes;
  host_.on_space_unavailable();
  return found;
}

Error DiskSpaceGuard::error() const {
  const auto& error = log_.prepare_error();
  const std::string reason = error ? error->message() : std::string("no segment can be prepared");
  if (error && error->code() != Errc::kNoSpace) {
    return {
        is_shortage(*error) ? error->code() : Errc::kUnavailable,
        fmt::format("group {}: the next segment cannot be prepared: {}", group_.value(), reason)};
  }
  return {
      Errc::kNoSpace,
      fmt::format("the disk is full: {}; trim streams, delete them with --now, or free disk space",
                  reason)};
}

std::optional<std::uint64_t> DiskSpaceGuard::space_left() const {
  const auto stall = housekeeper_.stall();
  if (overrun() || (stall && stall->code() == Errc::kNoSpace)) return 0;
  const auto& error = log_.prepare_error();
  if (!error || error->code() != Errc::kNoSpace) return std::nullopt;
  if (claimed_) return 0;
  // space() adds the overhead once more to each message.
  return std::max(log_.space_in_segment(), kLogEntryOverheadBytes) - kLogEntryOverheadBytes;
}

bool DiskSpaceGuard::awaited() {
  if (!missed_) return false;
  const std::uint64_t steps = log_.preparation_steps();
  const bool answered = std::exchange(preparation_steps_, steps) != steps;
  // Segment preparation is not progress while the wait is for a checkpoint.
  if (answered && !housekeeper_.backlogged(EntryUse::kTakesSpace)) host_.on_space_progress();
  // Space that came too late for one entry is available to the next.
  const storage::SpaceStatus found = space(*missed_);
  const bool refused =
      found == storage::SpaceStatus::kNoSpace || found == storage::SpaceStatus::kFailed;
  if (found == storage::SpaceStatus::kReady || (refused && answered)) {
    missed_.reset();
    return false;
  }
  // A failed checkpoint is retried later, and the disk is not awaited meanwhile.
  return !housekeeper_.backlogged(EntryUse::kTakesSpace) || housekeeper_.checkpoints().busy();
}

bool DiskSpaceGuard::is_paced(const raft::Message& message) const {
  return !log_.admits_records(0) &&
         std::ranges::any_of(
             std::get<raft::AppendEntries>(message.body).entries,
             [](const Entry& entry) { return entry.header.kind == EntryKind::kBatch; });
}

void DiskSpaceGuard::receive(raft::Message message) {
  // A segment from the followers' margin clears the error, although the disk is still full. Find
  // that out before the pause ends, or the leader would use up the margin batch by batch.
  if (overrun() && !log_.prepare_error()) (void)log_.space(0);
  const std::size_t bytes = space_needed(message);
  if (bytes == 0) return host_.step(std::move(message));
  if (buggify(Buggify::kServerEntriesDropped)) return;
  if (incoming_.empty() && !is_paced(message)) {
    // A command that a majority cannot store would also block the trims behind it.
    const Entry& first = std::get<raft::AppendEntries>(message.body).entries.front();
    if (first.header.kind == EntryKind::kCommand)
      claim(first.payload.size(), bytes + kLogEntryOverheadBytes);
    log_.expect(bytes + kLogEntryOverheadBytes, storage::SpaceUse::kReplicated);
    const storage::SpaceStatus found = space(bytes);
    if (found == storage::SpaceStatus::kNoSpace)
      overrun_until_ = env_.now().monotonic + kOverrunPause;
    switch (found) {
      case storage::SpaceStatus::kReady:
        return host_.step(std::move(message));
      case storage::SpaceStatus::kPreparing:
        if (!housekeeper_.stall()) break;
        [[fallthrough]];
      case storage::SpaceStatus::kNoSpace:
      case storage::SpaceStatus::kFailed:
        // The leader sees the dropped entries as lost and retransmits them.
        if (keep_reclaiming_entries(message)) host_.step(std::move(message));
        return;
    }
  }
  if (incoming_bytes_ + bytes > kIncomingBytesMax) return;
  incoming_bytes_ += bytes;
  incoming_.push_back(std::move(message));
  host_.wake_by(env_.now().monotonic + kIncomingPoll);
}

void DiskSpaceGuard::receive_waiting() {
  while (!incoming_.empty() && !is_paced(incoming_.front())) {
    const std::size_t bytes = space_needed(incoming_.front());
    const storage::SpaceStatus found = space(bytes);
    if (found == storage::SpaceStatus::kPreparing && !housekeeper_.stall()) return;
    raft::Message message = std::move(incoming_.front());
    incoming_.pop_front();
    incoming_bytes_ -= bytes;
    if (found == storage::SpaceStatus::kReady) host_.step(std::move(message));
  }
}

void DiskSpaceGuard::drop_waiting() {
  incoming_.clear();
  incoming_bytes_ = 0;
}

bool DiskSpaceGuard::keep_reclaiming_entries(raft::Message& message) {
  std::vector<Entry>& entries = std::get<raft::AppendEntries>(message.body).entries;
  std::size_t bytes = 0;
  auto end = entries.begin();
  for (; end != entries.end() && end->header.kind != EntryKind::kBatch; ++end) {
    const std::size_t more = end->payload.size() + kLogEntryOverheadBytes;
    if (bytes > 0 && bytes + more > kReserveBytes) break;
    bytes += more;
  }
  if (bytes == 0) return false;
  // space() adds the overhead of one entry itself.
  if (space(bytes - kLogEntryOverheadBytes, EntryUse::kFreesSpace) !=
      storage::SpaceStatus::kReady) {
    // The leader had room for a large command, such as an erasure, and all trims wait behind it.
    if (bytes > kReserveBytes && claimed_) {
      log_.expect(bytes, storage::SpaceUse::kTrims);
      housekeeper_.free_command_segments(false);
    }
    return false;
  }
  entries.erase(end, entries.end());
  return true;
}

void DiskSpaceGuard::on_preparation() {
  const auto& error = log_.prepare_error();
  if (!error) {
    reported_error_.reset();
    claimed_ = false;
    env_.report(Severity::kInfo,
                fmt::format("group {}: segments can be prepared again", group_.value()));
    return;
  }
  const MonotonicTime now = env_.now().monotonic;
  retry_preparation_at_ = now + kPrepareRetry;
  host_.wake_by(*retry_preparation_at_);
  // Deduplicate by error code, because the numbers and file names in the message vary.
  const bool full = error->code() == Errc::kNoSpace;
  if (reported_error_ && reported_error_->code == error->code() &&
      now < reported_error_->at + kErrorReportInterval) {
    return;
  }
  reported_error_ = ReportedError{.code = error->code(), .at = now};
  env_.report(full ? Severity::kWarn : Severity::kError,
              fmt::format("group {}: the next segment cannot be prepared; retrying every second. "
                          "Appends continue while the current segment has space: {}",
                          group_.value(), error->describe()));
}

std::optional<MonotonicTime> DiskSpaceGuard::retry_preparation(const Now& now) {
  if (!log_.prepare_error()) retry_preparation_at_.reset();
  if (retry_preparation_at_ && *retry_preparation_at_ <= now.monotonic) {
    // Set this before the attempt, which may complete synchronously.
    retry_preparation_at_ = now.monotonic + kPrepareRetry;
    log_.retry_preparation();
  }
  return retry_preparation_at_;
}

}  // namespace lignum::server
