#pragma once

// Splits a byte stream into items, the first step of turning text input into records
// (record_builder.h is the second). An item is the text of one record: a line, a NUL-terminated
// string or a line of JSON. Used by `logctl append`, the log agent and the HTTP API.

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/types.h"
#include "storage/parse/container_log_parser.h"

namespace lignum::ingest {

// kLines: lines of text. kNull: text separated by NUL bytes. kJson: one JSON object per line.
// kRecords: one record per line, as `logctl read -o json` prints it (record_json.h).
enum class InputFormat : unsigned char { kLines, kNull, kJson, kRecords };

// Hints about when a line was written, used if it has no timestamp.
struct LineTimeHint {
  // True if the reader had just reached the end of a growing file, so the line is recent.
  bool is_new = false;
  // The line was written at or before this time.
  std::optional<TimeMs> latest;
  // True if the line continues the previous one, as in a stack trace.
  bool follows = false;
};

struct Item {
  // Without its delimiter; valid until the next call of the reader.
  std::string_view text;
  // The next item continues this one, which is too long for the reader's buffer.
  bool continues = false;
  // Set if the text came from a container runtime's log file.
  std::optional<storage::ContainerPrefix> container = std::nullopt;
  LineTimeHint age = {};
  // Fields that describe the program which wrote the text, such as the labels of a pod. Unlike
  // InputOptions::fields, they can change from one item to the next.
  std::span<const Field> source_fields = {};
};

// Reads items from `source`, which fills a buffer and returns the byte count, 0 at end of input, or
// an error. Holds one item at a time. Not thread-safe.
//
// A run of NUL bytes is dropped and terminates the preceding line. Such runs appear in a file that
// was truncated while being written, or that lost its last writes in a crash.
class ItemReader {
 public:
  using Source = CopyableFunction<Result<std::size_t>(char* buffer, std::size_t bytes)>;

  struct Options {
    InputFormat format = InputFormat::kLines;
    // Fail with kTooLarge for an item over the limit, and keep NUL bytes.
    bool strict = false;
    // Keep a CR at the end of a line, and a byte order mark. Otherwise CR LF ends a line as LF
    // does.
    bool raw = false;
  };
  // Longer items are returned in fragments.
  static constexpr std::size_t kItemBytesMax = std::size_t{8} << 20;
  // The limit in strict mode. It does not apply to kRecords, because JSON encoding can expand a
  // record sixfold.
  static constexpr std::size_t kStrictItemBytesMax = std::size_t{1} << 20;

  // The runs of NUL bytes that the reader has dropped.
  struct SkippedInput {
    std::uint64_t nul_bytes = 0;
    // The number of the item with the first skipped byte.
    std::size_t first_item = 0;
  };

  ItemReader(Source source, Options options);

  // The next item; none at the end. The last item needs no delimiter. Blank JSON lines are counted
  // and skipped, because many files end with one.
  [[nodiscard]] Result<std::optional<Item>> next();
  // The 1-based number of the item last returned by next(). Fragments of an item share its number.
  [[nodiscard]] std::size_t number() const { return number_; }
  // True when an item can be returned without reading more.
  [[nodiscard]] bool buffered() const {
    return buffer_.find(delimiter_, position_) != std::string::npos;
  }
  // Returns what has been dropped so far.
  [[nodiscard]] const SkippedInput& left_out() const { return left_out_; }

 private:
  [[nodiscard]] Result<std::optional<Item>> cut();
  // Returns the position of the next run of NUL bytes to drop, if there is one before `end`.
  [[nodiscard]] std::optional<std::size_t> find_nul_run(std::size_t end) const;
  // Skips a run of NUL bytes; false if its end has not been read yet.
  bool skip_nul_run();
  // Returns the next `bytes` bytes as an item.
  [[nodiscard]] Item take(std::size_t bytes);
  // Like take(), but also consumes the delimiter that follows the item.
  [[nodiscard]] Item take_delimited(std::size_t bytes);
  // Returns the next fragment of an item that exceeds the limit, or kTooLarge in strict mode.
  [[nodiscard]] Result<std::optional<Item>> take_fragment();
  [[nodiscard]] Result<void> read_more();

  Source source_;
  const char delimiter_;
  const std::size_t bytes_max_;
  const bool strict_;
  const bool skips_blank_;
  const bool skips_nul_;
  const bool is_raw_;
  std::string buffer_;
  // Where the next item begins.
  std::size_t position_ = 0;
  // No delimiter and no run of NUL bytes begins between position_ and here.
  std::size_t searched_ = 0;
  // Delimiters before position_.
  std::size_t ended_items_ = 0;
  std::size_t number_ = 0;
  bool ended_ = false;
  bool in_nul_run_ = false;
  SkippedInput left_out_;
};

}  // namespace lignum::ingest
