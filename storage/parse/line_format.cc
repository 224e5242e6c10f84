#include "storage/parse/line_format.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/function_ref.h"
#include "storage/format/decoded_record.h"
#include "storage/parse/level_parser.h"
#include "storage/text/encoding.h"

namespace lignum::storage {

namespace {

constexpr std::size_t kNowhere = std::string_view::npos;

constexpr auto kAccessNames = std::to_array<std::string_view>(
    {"client_ip", "user", "method", "path", "query_string", "protocol", "status", "bytes",
     "referer", "user_agent", "forwarded_for", "request_length", "request_time", "upstream_name"});
// The end of a line of ingress-nginx, in this order.
constexpr auto kUpstreamNames =
    std::to_array<std::string_view>({"upstream_addr", "upstream_response_length",
                                     "upstream_response_time", "upstream_status", "request_id"});
// The header of CEF after its version, in this order.
constexpr auto kCefNames = std::to_array<std::string_view>(
    {"device_vendor", "device_product", "device_version", "event_class_id", "name", "severity"});
constexpr auto kSpringNames = std::to_array<std::string_view>({"thread", "logger"});
constexpr auto kPostgresNames = std::to_array<std::string_view>({"pid", "user", "database"});

constexpr std::string_view kAccessMarker = "] \"";
constexpr std::string_view kSpringMarker = "--- [";
constexpr std::string_view kPostgresMarker = ":  ";

// ---------------------------------------------------------------- words

bool is_decimal(char c) { return c >= '0' && c <= '9'; }
bool is_uppercase(char c) { return c >= 'A' && c <= 'Z'; }
bool is_in_plain_word(char c) { return is_decimal(c) || is_uppercase(c) || (c >= 'a' && c <= 'z'); }
bool is_in_numeral(char c) { return is_in_plain_word(c) || (c >= '+' && c <= '/') || c == ':'; }

bool has_decimal(std::string_view text) { return std::ranges::any_of(text, is_decimal); }

// True for numbers, dates and times. A template does not tell these from other words with a digit,
// so the formats are recognized by their punctuation instead.
bool is_numeral(std::string_view word) {
  return std::ranges::all_of(word, is_in_numeral) && has_decimal(word);
}

bool is_uppercase_word(std::string_view word) {
  return !word.empty() && std::ranges::all_of(word, is_uppercase);
}

// Returns the position of the first `wanted` that no backslash escapes.
std::size_t find_unescaped(std::string_view text, char wanted, std::size_t from) {
  for (std::size_t at = text.find(wanted, from); at != kNowhere; at = text.find(wanted, at + 1)) {
    std::size_t run = at;
    while (run > from && text[run - 1] == '\\') --run;
    if ((at - run) % 2 == 0) return at;
  }
  return kNowhere;
}

// Each method removes an element and the spaces after it, or nothing if it returns nothing.
class LineCursor {
 public:
  explicit LineCursor(std::string_view text) : rest_(text) {}

  [[nodiscard]] std::string_view rest() const { return rest_; }

  std::string_view word() { return take(std::min(rest_.find(' '), rest_.size())); }

  bool numeral() {
    const std::string_view next = rest_.substr(0, rest_.find(' '));
    return is_numeral(next) && !take(next.size()).empty();
  }

  std::optional<std::string_view> quoted() {
    return rest_.starts_with('"') ? enclosed(find_unescaped(rest_, '"', 1)) : std::nullopt;
  }

  // The content may have brackets of its own, as the names of threads do.
  std::optional<std::string_view> bracketed() {
    if (!rest_.starts_with('[')) return std::nullopt;
    const std::size_t end = rest_.find("] ");
    return enclosed(end == kNowhere && rest_.ends_with(']') ? rest_.size() - 1 : end);
  }

  // If nginx has tried several upstream servers, it writes "502, 200" or "502 : 200".
  std::string_view list() {
    const std::string_view first = word();
    std::string_view last = first;
    while (last.ends_with(',') || last == ":" || rest_.starts_with(": ")) last = word();
    return {first.begin(), last.end()};
  }

 private:
  std::string_view take(std::size_t bytes) {
    const std::string_view taken = rest_.substr(0, bytes);
    while (bytes < rest_.size() && rest_[bytes] == ' ') ++bytes;
    rest_.remove_prefix(bytes);
    return taken;
  }

  std::optional<std::string_view> enclosed(std::size_t closing) {
    if (closing == kNowhere) return std::nullopt;
    return take(closing + 1).substr(1, closing - 1);
  }

  std::string_view rest_;
};

void add_line_field(FormattedLine& line, std::string_view name, std::string_view value) {
  if (!value.empty() && value != "-") line.fields.push_back({.name = name, .value = value});
}

// ---------------------------------------------------------------- access logs

// The words before the time: the client, its identity (RFC 1413) and the user.
bool read_access_client(LineCursor& in, FormattedLine& line) {
  std::string_view client = in.word();
  const std::string_view identity = in.word();
  std::string_view user = in.word();
  if (!in.rest().starts_with('[')) {
    const std::string_view fourth = in.word();
    if (identity == "-") {
      user = {user.begin(), fourth.end()};
    } else if (user == "-") {
      // Apache's vhost_combined begins with the name of the server.
      client = identity;
      user = fourth;
    } else {
      return false;
    }
  } else if (identity != "-" && !is_numeral(client)) {
    return false;
  }
  add_line_field(line, "client_ip", client);
  add_line_field(line, "user", user);
  return !client.contains('=') && !client.contains('"');
}

// A server also logs what is not HTTP, such as a TLS handshake. Such a line still has a status.
void read_request_line(std::string_view request, FormattedLine& line) {
  const std::size_t protocol = request.rfind(" HTTP/");
  if (protocol == kNowhere) return;
  LineCursor in(request.substr(0, protocol));
  add_line_field(line, "method", in.word());
  const std::size_t query = in.rest().find('?');
  add_line_field(line, "path", in.rest().substr(0, query));
  if (query != kNowhere) add_line_field(line, "query_string", in.rest().substr(query + 1));
  add_line_field(line, "protocol", request.substr(protocol + 1));
}

// 412 0.005 [shop-cart-80] [] 10.1.0.7:8080 12 0.004 200 5f0c8e...
void read_ingress_fields(LineCursor in, FormattedLine& line) {
  const std::string_view length = in.word();
  const std::string_view time = in.word();
  const auto upstream = in.bracketed();
  if (!is_numeral(length) || !is_numeral(time) || !upstream || !in.bracketed()) return;
  add_line_field(line, "request_length", length);
  add_line_field(line, "request_time", time);
  add_line_field(line, "upstream_name", *upstream);
  for (const std::string_view name : kUpstreamNames) add_line_field(line, name, in.list());
}

// 10.0.0.1 - ada [19/Dec/2026:10:00:00 +0000] "GET /cart HTTP/1.1" 200 12 "-" "curl/8.0"
std::optional<FormattedLine> parse_access_line(std::string_view text) {
  if (!text.contains(kAccessMarker)) return std::nullopt;
  FormattedLine line;
  LineCursor in(text);
  if (!read_access_client(in, line) || !has_decimal(in.bracketed().value_or("")))
    return std::nullopt;
  const auto request = in.quoted();
  const std::string_view status = in.word();
  const std::string_view bytes = in.word();
  if (!request || !is_numeral(status) || (bytes != "-" && !is_numeral(bytes))) return std::nullopt;
  read_request_line(*request, line);
  add_line_field(line, "status", status);
  add_line_field(line, "bytes", bytes);
  // Many sites append values of their own, which must not cost them the standard ones.
  const auto referer = in.quoted();
  const auto agent = in.quoted();
  if (!referer || !agent) return line;
  add_line_field(line, "referer", *referer);
  add_line_field(line, "user_agent", *agent);
  if (const auto forwarded = in.quoted()) {
    add_line_field(line, "forwarded_for", *forwarded);
  } else {
    read_ingress_fields(in, line);
  }
  return line;
}

// ---------------------------------------------------------------- CEF

// CEF:0|Acme|Wall|1.0|100|Request blocked|7|src=192.0.2.7 suser=Ada Byron
std::optional<FormattedLine> parse_cef_line(std::string_view text) {
  const std::size_t marker = text.find(kCefMarker);
  if (marker == kNowhere) return std::nullopt;
  // A syslog header may come first, but a line that merely quotes an event keeps its own fields.
  const std::string_view prefix = text.substr(0, marker);
  if (prefix.find_first_of("=\"\n") != kNowhere ||
      (!prefix.empty() && !prefix.ends_with(' ') && !prefix.ends_with('>'))) {
    return std::nullopt;
  }
  // rsyslog takes the marker for a tag, and inserts a space after it.
  text = strip_left(text.substr(marker + kCefMarker.size()), " ");
  std::size_t end = text.find('|');
  if (end == kNowhere || !is_numeral(text.substr(0, end))) return std::nullopt;
  FormattedLine line;
  line.format = LineFormat::kCef;
  for (const std::string_view name : kCefNames) {
    const std::size_t begin = end + 1;
    end = find_unescaped(text, '|', begin);
    if (end == kNowhere) return std::nullopt;
    add_line_field(line, name, text.substr(begin, end - begin));
  }
  line.extension = text.substr(end + 1);
  return line;
}

// Returns the first key whose '=' is at or after `from`, or an empty view at the end of the text.
// A key follows a space, because many devices do not escape the '=' in a URL.
std::string_view next_cef_key(std::string_view text, std::size_t from) {
  const auto is_in_key = [](char c) {
    return is_in_plain_word(c) || c == '_' || c == '.' || c == '-';
  };
  for (std::size_t end = text.find('=', from); end != kNowhere; end = text.find('=', end + 1)) {
    std::size_t begin = end;
    while (begin > 0 && is_in_key(text[begin - 1])) --begin;
    if (begin < end && (begin == 0 || text[begin - 1] == ' ' || text[begin - 1] == '\t'))
      return text.substr(begin, end - begin);
  }
  return text.substr(text.size());
}

// Decoding must not create words that the line lacks. So \n stays, and so does everything after a
// quote, where a search for words decodes escapes once more.
std::string_view without_cef_escapes(std::string_view value, std::string& buffer) {
  if (!value.contains('\\')) return value;
  const std::size_t end = std::min(value.find('"'), value.size());
  buffer.clear();
  for (std::size_t at = 0; at < value.size(); ++at) {
    if (value[at] == '\\' && at + 1 < end && std::string_view("\\=|").contains(value[at + 1])) ++at;
    buffer += value[at];
  }
  return buffer;
}

// ---------------------------------------------------------------- Spring Boot and PostgreSQL

// True for the trace and span IDs that Spring Boot 3.2 writes after the thread, or their blank.
bool is_correlation(std::string_view text) {
  if (strip(text, " ").empty()) return true;
  if (!is_numeral(text)) return false;
  while (!text.empty()) {
    const std::string_view word(text.begin(), std::ranges::find_if_not(text, is_in_plain_word));
    if (!has_decimal(word) && word.find_first_not_of("abcdef") != kNowhere) return false;
    text.remove_prefix(std::min(word.size() + 1, text.size()));
  }
  return true;
}

// What follows the time:  INFO 1 --- [shop] [nio-8080-exec-1] c.e.shop.Cart    : text
std::optional<FormattedLine> parse_spring_line(std::string_view text, LineCursor in) {
  if (!is_uppercase_word(in.word())) return std::nullopt;
  // Spring Cloud Sleuth adds its IDs to the level. The process ID may be unknown.
  in.bracketed();
  in.numeral();
  if (!in.rest().starts_with(kSpringMarker)) return std::nullopt;
  in.word();
  // The name of a logger may have brackets too, so it is found from its end.
  const std::string_view rest = in.rest();
  const std::size_t colon = rest.find(" :");
  const std::string_view names = strip_right(rest.substr(0, colon), " ");
  const std::size_t space = names.rfind(' ');
  if (colon == kNowhere || space == kNowhere) return std::nullopt;
  LineCursor groups(names.substr(0, space));
  std::string_view thread = groups.bracketed().value_or("");
  // Since version 3.2, the name of the application precedes the thread.
  while (const auto group = groups.bracketed()) {
    if (!groups.rest().empty() || !is_correlation(*group)) thread = *group;
  }
  if (!groups.rest().empty()) return std::nullopt;
  FormattedLine line;
  line.format = LineFormat::kSpringBoot;
  line.header_bytes = text.size() - strip_left(rest.substr(colon + 2), " ").size();
  add_line_field(line, "thread", strip(thread, " "));
  add_line_field(line, "logger", names.substr(space + 1));
  return line;
}

// What follows the time: UTC [1234] ada@shop ERROR:  text
// The log_line_prefix is PostgreSQL's default '%m [%p] ', or Debian's '%m [%p] %q%u@%d '.
std::optional<FormattedLine> parse_postgres_line(std::string_view text, LineCursor in) {
  if (!in.rest().starts_with('[')) in.word();
  const std::string_view pid = in.bracketed().value_or("");
  const std::size_t colon = is_numeral(pid) ? in.rest().find(kPostgresMarker) : kNowhere;
  if (colon == kNowhere) return std::nullopt;
  LineCursor words(in.rest().substr(0, colon));
  const std::string_view session = words.rest().contains('@') ? words.word() : "";
  if (!is_uppercase_word(words.rest())) return std::nullopt;
  FormattedLine line;
  line.format = LineFormat::kPostgres;
  line.header_bytes = text.size() - in.rest().size() + colon + kPostgresMarker.size();
  add_line_field(line, "pid", pid);
  if (session.empty() || session == "[unknown]@[unknown]") return line;
  // The name of a user may be an email address.
  const std::size_t at = session.rfind('@');
  add_line_field(line, "user", session.substr(0, at));
  add_line_field(line, "database", session.substr(at + 1));
  return line;
}

std::string_view first_line_of(std::string_view text) {
  text = text.substr(0, text.find('\n'));
  if (text.ends_with('\r')) text.remove_suffix(1);
  return text;
}

bool is_level_word(std::string_view word) {
  word = strip(word, " :");
  return word.size() >= 3 && !has_decimal(word) && level_from_word(word).has_value();
}

}  // namespace

std::string_view FormattedLine::find(std::string_view name) const {
  for (const FieldView& field : fields) {
    if (field.name == name) return field.value;
  }
  return {};
}

bool FormattedLine::any_field(FunctionRef<bool(std::string_view, std::string_view)> accept) const {
  std::string buffer;
  for (const FieldView& field : fields) {
    const bool is_cef = format == LineFormat::kCef;
    if (accept(field.name, is_cef ? without_cef_escapes(field.value, buffer) : field.value))
      return true;
  }
  for (std::string_view key = next_cef_key(extension, 0); !key.empty();) {
    const auto begin = static_cast<std::size_t>(key.end() - extension.begin()) + 1;
    const std::string_view next = next_cef_key(extension, begin);
    const std::string_view value(key.end() + 1, next.begin());
    if (accept(key, without_cef_escapes(strip_right(value), buffer))) return true;
    key = next;
  }
  return false;
}

std::optional<FormattedLine> parse_line_format(std::string_view text) {
  if (text.starts_with('{')) return std::nullopt;
  // Most other lines cost only these two searches for a byte.
  if (text.contains('[')) {
    const std::string_view first = first_line_of(text);
    if (auto line = parse_access_line(first)) return line;
    if (LineCursor in(first); in.numeral()) {
      in.numeral();
      if (auto line = parse_spring_line(first, in)) return line;
      if (auto line = parse_postgres_line(first, in)) return line;
    }
  }
  if (!text.contains('|')) return std::nullopt;
  return parse_cef_line(text);
}

std::vector<std::string_view> format_markers(std::string_view name) {
  std::vector<std::string_view> markers;
  const auto add = [&](std::span<const std::string_view> names, std::string_view marker) {
    if (std::ranges::find(names, name) != names.end()) markers.push_back(marker);
  };
  add(kAccessNames, kAccessMarker);
  add(kUpstreamNames, kAccessMarker);
  add(kCefNames, kCefMarker);
  add(kSpringNames, kSpringMarker);
  add(kPostgresNames, kPostgresMarker);
  return markers;
}

std::size_t header_bytes(std::string_view line) {
  constexpr int kPartsMax = 8;
  if (const auto formatted = parse_line_format(line)) return formatted->header_bytes;
  line = first_line_of(line);
  LineCursor in(line);
  if (!in.numeral() && !has_decimal(in.bracketed().value_or(""))) return 0;
  bool has_level = false;
  for (int part = 0; part < kPartsMax; ++part) {
    LineCursor next = in;
    const auto group = next.bracketed();
    const std::string_view word = group ? *group : next.word();
    // Logback and Python write a dash after the name of the logger.
    const bool is_name = group || word == "-" || word == "|" || next.rest().starts_with("- ");
    if (!has_level && (is_name || is_uppercase_word(strip(word, ":"))) && is_level_word(word)) {
      has_level = true;
    } else if (!is_name && (has_level || !is_numeral(word))) {
      break;
    }
    in = next;
    if (has_level && word == "-") break;
  }
  return has_level ? line.size() - in.rest().size() : 0;
}

}  // namespace lignum::storage
