#pragma once

// The records that a request of Loki's API names, and the lines that it gets for them.

#include <cstddef>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "server/http/formats/logql.h"
#include "server/http/formats/loki_replies.h"
#include "server/http/request.h"

namespace lignum::server::http {

// What the requests that read from Loki have in common.

struct LokiRange {
  TimeUs start = 0;
  // Exclusive.
  TimeUs end = 0;
};

// Adds the parameters of a form in the body (POST) to those of the address.
[[nodiscard]] Result<void> take_form(Request& request);

// The parameters start and end, or `time` for both: nanoseconds, seconds or RFC 3339. The default
// is the last hour.
[[nodiscard]] Result<LokiRange> loki_range(const Request& request);

// read_logql(), for the streams that exist now.
[[nodiscard]] Result<LokiQuery> loki_query(Client& client, std::string_view text);

// Names of the existing streams that a query selects.
[[nodiscard]] Result<std::vector<std::string>> loki_streams(Client& client, const LokiQuery& query);

// No record has such a field. So to count by it lists all fields (Counts::other_fields).
inline constexpr std::string_view kNoField = "__name__";

struct LokiReading {
  // The newest first.
  bool backward = false;
  // As TailOptions::count.
  std::optional<CountBy> count = std::nullopt;
};
// Opens a tail of the records that match, by their own time, without the stages of the query. Null
// if the query selects no stream.
[[nodiscard]] Result<std::unique_ptr<Tail>> open_loki_tail(Client& client, const LokiQuery& query,
                                                           const LokiRange& range,
                                                           LokiReading reading);

// Copies of records that are sent together as lines of Loki.
class LokiLines {
 public:
  // `query` outlives it.
  explicit LokiLines(const LokiQuery& query) : query_(query) {}

  // Runs the stages of the query; a line that does not match is not added.
  void add(const ReadRecord& record);
  void clear();

  [[nodiscard]] bool empty() const { return lines_.empty(); }
  [[nodiscard]] std::size_t size() const { return lines_.size(); }
  // Of their texts and labels.
  [[nodiscard]] std::size_t bytes() const { return bytes_; }
  [[nodiscard]] std::span<const LokiLine> all() const { return lines_; }

 private:
  const LokiQuery& query_;
  std::vector<LokiLine> lines_;
  std::size_t bytes_ = 0;
};

// As the request asks.
[[nodiscard]] LabelStyle label_style(const Request& request);

}  // namespace lignum::server::http
