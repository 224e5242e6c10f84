#include "server/http/loki/replies.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <map>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/logql/labels.h"
#include "net/logql/metric_evaluation.h"
#include "net/logql/parser_stages.h"
#include "net/logql/query_runner.h"
#include "net/logql/stages.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "storage/text/encoding.h"
#include "storage/text/measure.h"
#include "storage/text/utf8.h"

namespace lignum::server::http {

namespace {

using Fields = std::map<std::string, DetectedField>;

std::string type_of(const std::set<std::string>& values) {
  const auto all = [&values](auto is) { return std::ranges::all_of(values, is); };
  const auto measured = [](MeasureUnit unit) {
    return [unit](std::string_view text) { return lignum::measure(text, unit).has_value(); };
  };
  if (all([](std::string_view text) { return text == "true" || text == "false"; }))
    return "boolean";
  if (all([](std::string_view text) {
        const std::string_view digits = text.substr(text.starts_with('-') ? 1 : 0);
        return !digits.empty() && digits.find_first_not_of("0123456789") == std::string_view::npos;
      })) {
    return "int";
  }
  if (all(measured(MeasureUnit::kNone))) return "float";
  if (all(measured(MeasureUnit::kSeconds))) return "duration";
  return all(measured(MeasureUnit::kBytes)) ? "bytes" : "string";
}

std::vector<DetectedField> listed(Fields fields) {
  std::vector<DetectedField> out;
  for (auto& [name, field] : fields) {
    field.name = name;
    field.type = type_of(field.values);
    out.push_back(std::move(field));
  }
  return out;
}

}  // namespace

std::size_t reply_memory(std::string_view text) {
  constexpr std::size_t kMapNodeBytes = 80;
  return kMapNodeBytes + text.size() + 2 * escaped_size(text);
}

std::size_t reply_memory(const logql::LokiLine& line) {
  std::size_t bytes = 2 * sizeof line + reply_memory(line.row.line);
  for (const logql::LokiLabel& label : line.row.labels.all()) {
    bytes += reply_memory(label.name) + reply_memory(label.value);
  }
  return bytes;
}

std::size_t reply_memory(const logql::LokiSeries& series) {
  constexpr std::size_t kPointText = 44;
  // Numbers are written without an exponent.
  constexpr std::size_t kLongPointText = 360;
  std::size_t bytes = 2 * sizeof series;
  for (const Field& label : series.labels) {
    bytes += reply_memory(label.name) + reply_memory(label.value);
  }
  for (const logql::LokiPoint& point : series.points) {
    const double size = std::abs(point.value);
    const bool is_short = size == 0 || (size > 1e-9 && size < 1e20);
    bytes += 2 * (is_short ? kPointText : kLongPointText);
  }
  return bytes;
}

namespace {

Result<void> add_value(DetectedField& field, const logql::LokiLabel& label,
                       net::MemoryMeter& memory) {
  if (field.values.empty()) TRY(memory.add(3 * sizeof field + reply_memory(label.name)));
  if (field.values.insert(label.value).second) TRY(memory.add(reply_memory(label.value)));
  return {};
}

}  // namespace

Result<std::vector<DetectedField>> detected_fields(std::span<const logql::LokiRow> rows,
                                                   net::MemoryMeter& memory) {
  const auto json = logql::json_stage({});
  const logql::LokiStage logfmt = logql::logfmt_stage({}, {.strict = true});
  Fields fields;
  for (logql::LokiRow row : rows) {
    const bool is_json = row.line.starts_with('{');
    (is_json ? json->run : logfmt.run)(row);
    const bool failed = !row.labels.get("__error__").empty();
    for (const logql::LokiLabel& label : row.labels.all()) {
      const bool parsed = label.origin == logql::LokiLabel::Origin::kParsed;
      if (label.origin == logql::LokiLabel::Origin::kStream || (parsed && failed)) continue;
      DetectedField& field = fields[label.name];
      TRY(add_value(field, label, memory));
      if (parsed) field.parser = is_json ? "json" : "logfmt";
    }
  }
  TRY(memory.check());
  return listed(std::move(fields));
}

namespace {

// Writes a JSON object or list, one part after the other.
class JsonWriter {
 public:
  explicit JsonWriter(std::string& out, char opening)
      : out_(out), closing_(opening == '{' ? '}' : ']') {
    out_ += opening;
  }
  JsonWriter(const JsonWriter&) = delete;
  JsonWriter& operator=(const JsonWriter&) = delete;
  ~JsonWriter() { out_ += closing_; }

  // Starts the next element.
  std::string& next() {
    if (!std::exchange(first_, false)) out_ += ',';
    return out_;
  }
  // Starts the next member.
  std::string& next(std::string_view name) {
    append_json(name, next());
    out_ += ':';
    return out_;
  }
  void add(std::string_view name, std::string_view value) { append_json(value, next(name)); }

 private:
  std::string& out_;
  const char closing_;
  bool first_ = true;
};

// Adds the labels that have this origin.
void add_labels(const logql::LokiLine& line, logql::LokiLabel::Origin origin, JsonWriter& out) {
  for (const logql::LokiLabel& label : line.row.labels.all()) {
    if (label.origin == origin) out.add(label.name, label.value);
  }
}

std::string stream_labels(const logql::LokiLine& line, LabelStyle style) {
  std::string out;
  {
    JsonWriter labels(out, '{');
    add_labels(line, logql::LokiLabel::Origin::kStream, labels);
    if (style == LabelStyle::kMerged) {
      add_labels(line, logql::LokiLabel::Origin::kRecord, labels);
      add_labels(line, logql::LokiLabel::Origin::kParsed, labels);
    }
  }
  return out;
}

void add_value(const logql::LokiLine& line, LabelStyle style, std::string& values) {
  fmt::format_to(std::back_inserter(values), "[\"{}\",", line.time);
  append_json(line.row.line, values);
  if (style == LabelStyle::kCategorized) {
    values += ',';
    JsonWriter categories(values, '{');
    {
      JsonWriter metadata(categories.next("structuredMetadata"), '{');
      add_labels(line, logql::LokiLabel::Origin::kRecord, metadata);
    }
    const auto is_parsed = [](const logql::LokiLabel& label) {
      return label.origin == logql::LokiLabel::Origin::kParsed;
    };
    if (std::ranges::any_of(line.row.labels.all(), is_parsed)) {
      JsonWriter parsed(categories.next("parsed"), '{');
      add_labels(line, logql::LokiLabel::Origin::kParsed, parsed);
    }
  }
  values += ']';
}

void add_labels(std::span<const Field> labels, std::string& out) {
  JsonWriter object(out, '{');
  for (const Field& label : labels) object.add(label.name, label.value);
}

// As Prometheus and Loki write it: the shortest digits that identify the value, without an
// exponent.
std::string sample_text(double value) {
  if (std::isnan(value)) return "NaN";
  if (std::isinf(value)) return value < 0 ? "-Inf" : "+Inf";
  // The smallest double has 324 digits after the point.
  std::array<char, 350> text{};
  return {
      text.data(),
      std::to_chars(text.data(), text.data() + text.size(), value, std::chars_format::fixed).ptr};
}

// Seconds with a fraction, and the number as a string.
void add_point(const logql::LokiPoint& point, std::string& out) {
  fmt::format_to(std::back_inserter(out), "[{},\"{}\"]", static_cast<double>(point.time) / 1e3,
                 sample_text(point.value));
}

void add_texts(std::span<const std::string> texts, std::string& out) {
  JsonWriter list(out, '[');
  for (const std::string& text : texts) append_json(text, list.next());
}

// A JSON list of the streams, each with its lines.
std::string streams_of(std::span<const logql::LokiLine> lines, LabelStyle style) {
  // By the labels, as JSON.
  std::map<std::string, std::vector<const logql::LokiLine*>> streams;
  for (const logql::LokiLine& line : lines) streams[stream_labels(line, style)].push_back(&line);
  std::string result;
  {
    JsonWriter list(result, '[');
    for (const auto& [labels, members] : streams) {
      JsonWriter stream(list.next(), '{');
      stream.next("stream") += labels;
      JsonWriter values(stream.next("values"), '[');
      for (const logql::LokiLine* const line : members) add_value(*line, style, values.next());
    }
  }
  return result;
}

std::string_view style_flags(LabelStyle style) {
  return style == LabelStyle::kCategorized ? R"("encodingFlags":["categorize-labels"],)" : "";
}

// `result` is a JSON list. Loki's statistics are left out.
std::string query_reply(std::string_view result_type, std::string_view flags, std::string result) {
  result.insert(0, fmt::format(R"({{"status":"success","data":{{{}"resultType":"{}","result":)",
                               flags, result_type));
  result += R"(,"stats":{}}})";
  return result;
}

}  // namespace

std::string loki_lines(std::span<const logql::LokiLine> lines, LabelStyle style) {
  // Grafana parses the result as it arrives, so the flags must precede it.
  return query_reply("streams", style_flags(style), streams_of(lines, style));
}

std::string loki_live_lines(std::span<const logql::LokiLine> lines, LabelStyle style) {
  return fmt::format(R"({{{}"streams":)", style_flags(style)) + streams_of(lines, style) + '}';
}

std::string loki_live_gap(const Gap& gap, std::int64_t now) {
  const std::vector<Field> labels = {
      {.name = "stream", .value = gap.stream},
      {.name = "shard", .value = std::to_string(gap.shard.value())},
      {.name = "offsets", .value = fmt::format("{}-{}", gap.from.value(), gap.to.value() - 1)},
      {.name = "reason", .value = std::string(errc_name(gap.reason))}};
  std::string out = R"({"streams":[],"dropped_entries":[{"labels":)";
  add_labels(labels, out);
  return out + fmt::format(R"(,"timestamp":"{}"}}]}})", now);
}

std::string loki_matrix(std::span<const logql::LokiSeries> series) {
  std::string result;
  {
    JsonWriter list(result, '[');
    for (const logql::LokiSeries& one : series) {
      JsonWriter object(list.next(), '{');
      add_labels(one.labels, object.next("metric"));
      JsonWriter values(object.next("values"), '[');
      for (const logql::LokiPoint& point : one.points) add_point(point, values.next());
    }
  }
  return query_reply("matrix", "", std::move(result));
}

std::string loki_vector(std::span<const logql::LokiSeries> series) {
  std::string result;
  {
    JsonWriter list(result, '[');
    for (const logql::LokiSeries& one : series) {
      if (one.points.empty()) continue;
      JsonWriter object(list.next(), '{');
      add_labels(one.labels, object.next("metric"));
      add_point(one.points.back(), object.next("value"));
    }
  }
  return query_reply("vector", "", std::move(result));
}

std::string loki_scalar(const logql::LokiPoint& point) {
  std::string result;
  add_point(point, result);
  return query_reply("scalar", "", std::move(result));
}

std::string loki_names(std::span<const std::string> names) {
  std::string out = R"({"status":"success","data":)";
  add_texts(names, out);
  return std::move(out) + '}';
}

std::string loki_series(std::span<const std::vector<Field>> series) {
  std::string out = R"({"status":"success","data":)";
  {
    JsonWriter list(out, '[');
    for (const std::vector<Field>& labels : series) add_labels(labels, list.next());
  }
  return std::move(out) + '}';
}

std::string loki_stats(const LokiStats& stats) {
  return fmt::format(R"({{"streams":{},"chunks":{},"bytes":{},"entries":{}}})", stats.streams,
                     stats.chunks, stats.bytes, stats.entries);
}

std::string loki_detected_labels(std::span<const DetectedField> labels) {
  std::string out = R"({"detectedLabels":)";
  {
    JsonWriter list(out, '[');
    for (const DetectedField& label : labels) {
      JsonWriter object(list.next(), '{');
      object.add("label", label.name);
      object.next("cardinality") += std::to_string(label.values.size());
    }
  }
  return std::move(out) + '}';
}

std::string loki_detected_fields(std::span<const DetectedField> fields) {
  std::string out = R"({"fields":)";
  {
    JsonWriter list(out, '[');
    for (const DetectedField& field : fields) {
      JsonWriter object(list.next(), '{');
      object.add("label", field.name);
      object.add("type", field.type);
      object.next("cardinality") += std::to_string(field.values.size());
      // Null: not found in the line, but structured metadata.
      object.next("parsers") += field.parser.empty() ? "null" : "[\"" + field.parser + "\"]";
    }
  }
  return std::move(out) + '}';
}

std::string loki_detected_values(std::span<const std::string> values) {
  std::string out = R"({"values":)";
  add_texts(values, out);
  return std::move(out) + '}';
}

std::string loki_build_info(std::string_view version) {
  std::string members;
  for (const std::string_view name :
       {"version", "revision", "branch", "buildUser", "buildDate", "goVersion"}) {
    if (!members.empty()) members += ',';
    append_json(name, members);
    members += ':';
    append_json(name == "version" ? version : "", members);
  }
  // Loki has the members at the top level, Prometheus under "data"; Grafana reads both.
  return fmt::format(R"({{"status":"success",{0},"data":{{{0}}}}})", members);
}

std::string loki_with_warnings(std::string reply, const std::set<std::string>& warnings) {
  if (warnings.empty()) return reply;
  reply.back() = ',';
  reply += R"("warnings":)";
  add_texts(std::vector(warnings.begin(), warnings.end()), reply);
  return std::move(reply) + '}';
}

std::string loki_error(std::string_view type, std::string_view message) {
  std::string out;
  {
    JsonWriter object(out, '{');
    object.add("status", "error");
    object.add("errorType", type);
    object.add("error", message);
    object.add("message", message);
  }
  return out;
}

}  // namespace lignum::server::http
