#include "net/client/tail/pattern_tail.h"

#include <fmt/format.h>

#include <chrono>
#include <expected>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/client/tail/stream_selector.h"
#include "net/client/tail/tail_cursor.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/io/sleep.h"

namespace lignum {

namespace {

constexpr std::chrono::seconds kPollStreamsEvery{1};
constexpr std::chrono::milliseconds kPollWaitMax{50};

}  // namespace

PatternTail::PatternTail(Client& client, std::vector<std::string> names, TailOptions options,
                         ReportCallback report)
    : client_(client),
      names_(std::move(names)),
      options_(std::move(options)),
      report_(std::move(report)) {}

Result<std::unique_ptr<PatternTail>> PatternTail::open(Client& client,
                                                       std::vector<std::string> names,
                                                       TailOptions options, ReportCallback report) {
  std::unique_ptr<PatternTail> tail(
      new PatternTail(client, std::move(names), std::move(options), std::move(report)));
  TRY_ASSIGN(streams, selected_streams(client, tail->names_));
  tail->streams_ = std::move(streams);
  if (tail->streams_.empty()) {
    tail->report_("no stream matches yet; waiting for one", false);
  } else {
    TRY(tail->open_tail());
  }
  tail->options_.start = {.kind = TailStart::Kind::kEarliest};
  return tail;
}

Result<void> PatternTail::open_tail() {
  options_.streams.clear();
  for (const auto& [name, id] : streams_) options_.streams.push_back(name);
  TRY_ASSIGN(opened, client_.tail(options_));
  tail_ = std::move(opened);
  return {};
}

void PatternTail::report_changes(const SelectedStreams& now) const {
  for (const auto& [name, id] : streams_) {
    const auto still = now.find(name);
    if (still == now.end() || still->second != id)
      report_(fmt::format("{} was deleted or is no longer readable", name), true);
  }
  for (const auto& [name, id] : now) {
    const auto before = streams_.find(name);
    if (before == streams_.end() || before->second != id) {
      report_(fmt::format("{} was created", name), false);
    }
  }
}

Result<void> PatternTail::poll_for_changes() {
  // A node that lags would report an old epoch, so the epoch must be confirmed. Without a metadata
  // leader that takes a whole timeout, during which the tail must keep returning records.
  std::chrono::milliseconds wait{0};
  if (!poll_) {
    if (std::chrono::steady_clock::now() - polled_at_ < kPollStreamsEvery) return {};
    poll_ = client_.request_confirmed_epoch();
    wait = kPollWaitMax;
  }
  const auto reply = poll_(wait);
  if (!reply) return {};
  poll_ = nullptr;
  polled_at_ = std::chrono::steady_clock::now();
  const Result<Epoch>& epoch = *reply;
  // Permanent errors are reported by the underlying tail.
  const bool failed = !epoch && epoch.error().may_retry();
  if (!std::exchange(poll_failed_, failed) && failed)
    report_("cannot reach the metadata leader; new streams will be read once it responds", false);
  if (epoch && epoch_ != *epoch) TRY(list_again(*epoch));
  return {};
}

Result<bool> PatternTail::list_again(std::optional<Epoch> epoch) {
  auto now = selected_streams(client_, names_);
  if (!now && now.error().code() == Errc::kNotFound) return std::unexpected(now.error());
  if (!now) return false;
  epoch_ = epoch;
  if (*now == streams_) return false;
  report_changes(*now);
  streams_ = std::move(*now);
  std::string short_form = short_cursor();
  time_cursor_ = net::is_time_cursor(short_form) ? std::move(short_form) : std::string();
  options_.start = start_after(cursor(), streams_);
  tail_.reset();
  return true;
}

Result<Tail::Item> PatternTail::next(std::chrono::milliseconds wait) {
  if (stopped_) return End{};
  TRY(poll_for_changes());
  if (!tail_) {
    if (!streams_.empty()) {
      const auto opened = open_tail();
      if (opened) return Idle{};
      if (!opened.error().may_retry() && opened.error().code() != Errc::kNotFound) {
        return std::unexpected(opened.error());
      }
    }
    interruptible_sleep(wait);
    return Idle{};
  }
  auto item = tail_->next(wait);
  if (item || item.error().code() != Errc::kNotFound) return item;
  // A stream was deleted.
  TRY_ASSIGN(changed, list_again(std::nullopt));
  if (changed) return Idle{};
  return item;
}

std::string PatternTail::cursor() const { return tail_ ? tail_->cursor() : options_.start.cursor; }

std::string PatternTail::short_cursor() const {
  std::string text = tail_ ? tail_->short_cursor() : options_.start.cursor;
  // A wide tail that was reopened at offsets returns these until its merge has passed them.
  return text == options_.start.cursor && !time_cursor_.empty() ? time_cursor_ : text;
}

void PatternTail::stop() {
  stopped_ = true;
  if (tail_) tail_->stop();
}

}  // namespace lignum
