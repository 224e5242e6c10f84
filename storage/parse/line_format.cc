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
// A line of HAProxy need not have a request, so only the month of its time is distinctive.
constexpr auto kMonthMarkers =
    std::to_array<std::string_view>({"/Jan/", "/Feb/", "/Mar/", "/Apr/", "/May/", "/Jun/", "/Jul/",
                                     "/Aug/", "/Sep/", "/Oct/", "/Nov/", "/Dec/"});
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

// True for IP addresses, times and hexadecimal IDs, but not for shop.example:443.
bool is_all_numbers(std::string_view text) {
  if (!is_numeral(text)) return false;
  while (!text.empty()) {
    const std::string_view word(text.begin(), std::ranges::find_if_not(text, is_in_plain_word));
    if (!has_decimal(word) && word.find_first_not_of("abcdef") != kNowhere) return false;
    text.remove_prefix(std::min(word.size() + 1, text.size()));
  }
  return true;
}

bool is_level_word(std::string_view word) {
  word = strip(word, " :");
  return word.size() >= 3 && !has_decimal(word) && level_from_word(word).has_value();
}

std::string_view before_any(std::string_view text, std::string_view ends) {
  return text.substr(0, text.find_first_of(ends));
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

std::size_t logger_header_bytes(std::string_view line) {
  constexpr int kPartsMax = 8;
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

void add_line_field(FormattedLine& line, std::string_view name, std::string_view value) {
  if (!value.empty() && value != "-") line.fields.push_back({.name = name, .value = value});
}

void add_cut_field(FormattedLine& line, FieldView source, std::string_view value) {
  line.sources.push_back(source);
  add_line_field(line, source.name, value);
}

// ---------------------------------------------------------------- access logs

// An ingest rule may have replaced a value, which must not cost the line its other fields.
bool is_numeral_or_mask(std::string_view word) { return is_numeral(word) || word.contains("***"); }

bool has_month(std::string_view time) {
  return std::ranges::any_of(kMonthMarkers, [time](auto month) { return time.contains(month); });
}

// Removes what syslog or Docker Compose has put before a line, such as
// "<190>Nov 23 10:00:00 web1 nginx: ". No rule looks past a "-", which a user name follows.
std::string_view without_relay_header(std::string_view text) {
  const bool has_priority = text.starts_with('<');
  if (has_priority) text.remove_prefix(before_any(text, " ").find('>') + 1);
  LineCursor in(text);
  if (!in.numeral()) {
    LineCursor date = in;
    if (!is_level_word(date.word()) && date.numeral() && date.numeral()) in = date;
  }
  // The host is optional.
  for (int part = 0; part < 2; ++part) {
    const std::string_view word = in.word();
    if (word == "-" || word == "unix:" || word.starts_with('[') || is_level_word(word)) break;
    if (word == "|" || (word.ends_with(':') && !word.ends_with("::"))) return in.rest();
  }
  // RFC 5424: version, time, host, program, process, message ID and structured data.
  in = LineCursor(text);
  if (!has_priority || !in.numeral() || !in.numeral()) return text;
  for (int part = 0; part < 4; ++part) in.word();
  return in.bracketed() || in.word() == "-" ? in.rest() : text;
}

// Adds the first address of a list, without its port.
void add_client(std::string_view list, FormattedLine& line) {
  constexpr int kIpv6Colons = 7;
  std::string_view address = before_any(list, ", ");
  const auto colons = std::ranges::count(address, ':');
  if (address.starts_with('[')) {
    address = before_any(address.substr(1), "]");
  } else if (colons == 1 || line.format == LineFormat::kHaproxy) {
    address = address.substr(0, address.rfind(':'));
  } else if (colons > 1 && colons != kIpv6Colons && !address.contains("::")) {
    address = {};  // a logger's time
  }
  const bool is_date = is_all_numbers(address) && address.find_first_of("-/") != kNowhere;
  add_cut_field(line, {.name = "client_ip", .value = list},
                is_date || address.contains('=') ? "" : address);
}

// Reads what precedes the time: [SERVER] CLIENT[, PROXY...] - USER. The visitor chooses the user
// name, which can imitate all of that, so only the words before the first "-" decide.
bool read_access_client(std::string_view head, FormattedLine& line) {
  const std::size_t dash = head.find(" - ");
  LineCursor in(head.substr(0, dash));
  if (in.rest().contains('"')) return false;
  const std::string_view first = in.list();
  const std::string_view second = in.list();
  // Without a dash, the second word is the identity of RFC 1413.
  const std::string_view user = dash == kNowhere ? in.word() : head.substr(dash + 3);
  if (!in.rest().empty() || (dash == kNowhere && !is_numeral_or_mask(first))) return false;
  const auto is_address = [](std::string_view list) {
    return list.starts_with("***") || is_all_numbers(before_any(list, " "));
  };
  const bool has_server = dash != kNowhere && !second.empty() && !first.contains(' ') &&
                          (is_address(second) || !is_address(first));
  const std::string_view client = has_server ? second : first;
  if (is_level_word(second.empty() ? first : second)) return false;
  // A second dash may belong to a logger's header: "app - 10.0.0.1 - -".
  if (!user.contains(" - ") || is_address(client)) add_client(client, line);
  if (!user.contains(" - ") && user != "\"\"") add_line_field(line, "user", user);
  return true;
}

// A server also logs what is not HTTP, such as a TLS handshake. Such a line still has a status.
// `request` includes its closing quote, unless a limit on the length of lines has cut it.
void read_request_line(std::string_view request, FormattedLine& line) {
  const bool is_whole = request.ends_with('"');
  if (is_whole) request.remove_suffix(1);
  const std::size_t protocol = request.rfind(" HTTP/");
  LineCursor in(strip_right(request.substr(0, protocol), " "));
  const std::string_view method = in.word();
  const std::string_view url = before_any(in.rest(), "?");
  const bool has_query = url.size() < in.rest().size();
  // HAProxy logs the scheme and the host of every request in HTTP/2.
  const bool is_absolute = url.starts_with("http://") || url.starts_with("https://");
  const bool is_plausible = is_uppercase_word(method) && (is_absolute || url.starts_with('/'));
  if (protocol == kNowhere && (!is_plausible || in.rest().contains(' '))) return;
  add_line_field(line, "method", method);
  if (!is_whole && !has_query) return;
  const std::size_t path = is_absolute ? url.find('/', url.find("//") + 2) : kNowhere;
  if (is_absolute) line.sources.push_back({.name = "path", .value = url});
  add_line_field(line, "path", path == kNowhere ? url : url.substr(path));
  if (!is_whole) return;
  if (has_query) add_line_field(line, "query_string", in.rest().substr(url.size() + 1));
  if (protocol != kNowhere) add_line_field(line, "protocol", request.substr(protocol + 1));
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

// What follows the status: 12 "-" "curl/8.0". Returns the length of the rest. Many sites append
// values of their own, which must not cost them the standard ones.
std::size_t read_combined_fields(LineCursor in, FormattedLine& line) {
  if (const std::string_view bytes = in.word(); is_numeral(bytes))
    add_line_field(line, "bytes", bytes);
  const std::string_view headers = in.rest();
  const auto referer = in.quoted();
  const auto agent = in.quoted();
  if (referer && agent) {
    add_line_field(line, "referer", *referer);
    add_line_field(line, "user_agent", *agent);
    if (const auto forwarded = in.quoted()) {
      add_line_field(line, "forwarded_for", *forwarded);
    } else {
      read_ingress_fields(in, line);
    }
  }
  // A header has no certain end if it is cut, or has \" in it: gunicorn does not escape
  // backslashes.
  if (headers.substr(0, headers.size() - in.rest().size()).contains("\\\"")) return 0;
  return in.rest().starts_with('"') && !in.quoted() ? 0 : in.rest().size();
}

// The same for Envoy: UF 0 91 3 - "203.0.113.7" "curl/8.0" "5ecb" "shop" "10.1.0.7:80"
std::size_t read_envoy_fields(LineCursor in, FormattedLine& line) {
  constexpr int kQuotes = 10;
  in.word();
  // Istio inserts the details of a failure, which end with a quoted value.
  const bool is_istio = !in.numeral();
  if (is_istio) in = LineCursor(in.rest().substr(before_any(in.rest(), "\"").size()));
  if (is_istio && (!in.quoted() || !in.numeral())) return 0;
  const std::string_view bytes = in.word();
  if (!in.numeral() || in.word().empty() || !in.rest().starts_with('"')) return 0;
  add_line_field(line, "bytes", bytes);
  // Envoy does not escape quotes, so one in a header makes the later headers ambiguous.
  const bool is_plain =
      std::ranges::count(in.rest(), '"') == kQuotes && !in.rest().contains("\\\"");
  LineCursor last(strip_left(in.rest().substr(in.rest().rfind('"') + 1), " "));
  const std::string_view forwarded = in.quoted().value_or("");
  add_line_field(line, "forwarded_for", forwarded);
  if (is_plain) {
    add_line_field(line, "user_agent", in.quoted().value_or(""));
    add_line_field(line, "request_id", in.quoted().value_or(""));
    in.quoted();
    add_line_field(line, "upstream_addr", in.quoted().value_or(""));
  }
  // Only Istio logs the peer, after the cluster and two local addresses.
  for (int part = 0; is_istio && part < 3; ++part) last.word();
  add_client(is_istio ? last.word() : forwarded, line);
  return last.rest().size();
}

// `rest` follows the first kAccessMarker of a line.
bool has_second_request(std::string_view rest) {
  const std::string_view more = rest.substr(0, rest.rfind(" HTTP/") + 1);
  for (std::size_t at = 0; (at = more.find(kAccessMarker, at)) != kNowhere;) {
    at += kAccessMarker.size();
    if (more[at] != ' ') return true;
  }
  return false;
}

std::optional<FormattedLine> with_client_only(std::string_view head, FormattedLine line) {
  const std::size_t dash = head.find(" - ");
  if (dash == kNowhere || !read_access_client(head.substr(0, dash + 3), line)) return std::nullopt;
  return line;
}

// 10.0.0.1 - ada [19/Dec/2026:10:00:00 +0000] "GET /cart HTTP/1.1" 200 12 "-" "curl/8.0"
// Envoy and Django begin with the time. `text` is the end of a line of `line_bytes`.
std::optional<FormattedLine> parse_access_line(std::string_view text, std::size_t line_bytes) {
  const std::size_t marker = text.find(kAccessMarker);
  if (marker == kNowhere) return std::nullopt;
  const std::size_t bracket = std::min(text.rfind('[', marker), marker);
  const std::string_view head = text.substr(0, std::max<std::size_t>(bracket, 1) - 1);
  const std::string_view rest = text.substr(marker + kAccessMarker.size());
  FormattedLine line;
  line.opaque_end = line_bytes;
  // Some servers do not escape the user name, which can then contain a whole request. Only the
  // client is certain in that case.
  if (bracket != 0 && has_second_request(rest))
    return with_client_only(text.substr(0, marker), line);
  const std::string_view time = strip_left(text.substr(bracket, marker - bracket), "[");
  if (!has_decimal(time)) return std::nullopt;
  if (bracket != 0 && (text[bracket - 1] != ' ' || !read_access_client(head, line)))
    return std::nullopt;
  // "10:00:00 - ERROR - cannot parse 10.0.0.1 - - [..." is a logger's message, unless it is a
  // request with an odd user name. A template does not tell a time from an address, so claim
  // neither.
  if (head.find(" - ") != head.rfind(" - ") && logger_header_bytes(head) != 0) return line;
  line.time = time;
  // Those servers do not escape the URL either, but they reject a space in it.
  const std::size_t url = before_any(rest, " ").size() + 1;
  const std::size_t space = std::min(rest.find(' ', url), rest.size());
  const std::size_t quote =
      find_unescaped(rest, '"', rest.substr(space).starts_with(" HTTP/") ? space : 0);
  const std::string_view request = quote == kNowhere ? rest : rest.substr(0, quote + 1);
  LineCursor in(strip_left(rest.substr(request.size()), " "));
  const std::string_view status = in.word();
  if (!is_numeral_or_mask(status) && status != "-" && !status.empty()) return std::nullopt;
  read_request_line(request, line);
  const bool is_cut = in.rest().empty();
  const bool is_typical =
      head.contains(" - ") && (!is_cut || has_month(time) || request.contains(" /"));
  if (!is_typical && !request.contains(" HTTP/")) return std::nullopt;
  // A visitor can make a line so long that syslog cuts it. It must not turn into plain text then.
  if (is_cut) return line;
  add_line_field(line, "status", status);
  const bool is_envoy = bracket == 0 && !LineCursor(in).numeral();
  line.opaque_end -= is_envoy ? read_envoy_fields(in, line) : read_combined_fields(in, line);
  return line;
}

// 10.0.0.1:4711 [19/Dec/2026:10:00:00.902] web app/s1 0/0/0/3/3 200 12 - - ---- 1/1/0/0/0 0/0
// {curl/8.0} "GET /cart HTTP/1.1". In TCP mode, there are no status, cookies, headers or request.
std::optional<FormattedLine> parse_haproxy_line(std::string_view text, std::size_t line_bytes) {
  LineCursor in(text);
  const std::string_view client = in.word();
  const std::string_view time = in.bracketed().value_or("");
  if (!is_numeral(time) || !is_numeral_or_mask(client) || !has_month(time)) return std::nullopt;
  const std::string_view frontend = in.word();
  const std::string_view server = in.word();
  if (frontend.starts_with('"') || !in.numeral()) return std::nullopt;
  const std::string_view first = in.word();
  const std::string_view second = in.word();
  if (!is_numeral_or_mask(first)) return std::nullopt;
  const bool is_http = is_numeral_or_mask(second);
  FormattedLine line;
  line.format = LineFormat::kHaproxy;
  line.time = time;
  add_client(client, line);
  add_line_field(line, "upstream_name", server);
  // The status is -1 if there was no response. With `option logasap`, +12 is only a lower bound.
  if (is_http && !first.starts_with('-')) add_line_field(line, "status", first);
  const std::string_view bytes = is_http ? second : first;
  if (!bytes.starts_with('+')) add_line_field(line, "bytes", bytes);
  if (!is_http) return line;
  line.opaque_end = line_bytes;
  // HAProxy escapes the quotes in headers and in the URL, but not those in captured cookies.
  const std::size_t quote = in.rest().find(" \"");
  if (quote == kNowhere) return line;
  const std::string_view rest = in.rest().substr(quote + 2);
  if (!in.rest().starts_with("- - ") && rest.contains(" \"")) return line;
  const std::string_view request = rest.substr(0, before_any(rest, "\"").size() + 1);
  read_request_line(request, line);
  line.opaque_end -= rest.size() - request.size();
  return line;
}

// 2026/12/19 10:00:00 [error] 7#7: *1 open() "/srv/a" failed, client: 10.0.0.1, referrer: "..."
// nginx escapes nothing here, so the line has no reliable fields after its first quoted value.
std::optional<FormattedLine> parse_nginx_error(std::string_view text, std::size_t line_bytes) {
  LineCursor in(text);
  if (!in.numeral() || !in.numeral() || !in.bracketed()) return std::nullopt;
  FormattedLine line;
  line.format = LineFormat::kNginxError;
  line.header_bytes = line_bytes - in.rest().size();
  if (!in.word().contains('#') || !in.rest().starts_with('*')) return std::nullopt;
  line.opaque_begin = line_bytes - text.size() + std::min(text.find(" \""), text.size());
  line.opaque_end = line_bytes;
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
    // The trace and span IDs, or their blank, follow it.
    const bool is_correlation = is_all_numbers(*group) || strip(*group, " ").empty();
    if (!groups.rest().empty() || !is_correlation) thread = *group;
  }
  if (!groups.rest().empty()) return std::nullopt;
  FormattedLine line;
  line.format = LineFormat::kSpringBoot;
  line.header_bytes = text.size() - strip_left(rest.substr(colon + 2), " ").size();
  add_line_field(line, "thread", strip(thread, " "));
  add_line_field(line, "logger", names.substr(space + 1));
  return line;
}

// Reads ada@shop, which may be a part of the word, or user=ada,db=shop as pgBadger wants it.
bool read_postgres_session(std::string_view word, FormattedLine& line) {
  const auto add = [&](std::string_view name, std::string_view value) {
    add_cut_field(line, {.name = name, .value = word}, value);
  };
  if ((word.starts_with("user=") && word.contains(",db=")) ||
      (word.starts_with("db=") && word.contains(",user="))) {
    const bool is_user_first = word.starts_with('u');
    add("user", before_any(word.substr(is_user_first ? 5 : word.find(",user=") + 6), ",[]"));
    add("database", before_any(word.substr(is_user_first ? word.find(",db=") + 4 : 3), ",[]"));
    return true;
  }
  // The name of a user may be an email address. The brackets exclude [unknown].
  const std::size_t at = word.rfind('@');
  if (at == kNowhere || word.contains('=')) return false;
  add("user", word.substr(0, at).substr(word.find_last_of(":[]", at) + 1));
  add("database", before_any(word.substr(at + 1), ":/[]("));
  return true;
}

// What follows the time: UTC [1234] ada@shop ERROR:  text
// The log_line_prefix may be any that has the process ID in its first brackets with a number.
std::optional<FormattedLine> parse_postgres_line(std::string_view text, LineCursor in) {
  const std::size_t colon = in.rest().find(kPostgresMarker);
  if (colon == kNowhere) return std::nullopt;
  const std::size_t label = in.rest().substr(0, colon).find_last_of(" ]") + 1;
  if (!is_uppercase_word(strip_left(in.rest().substr(label, colon - label), ":")))
    return std::nullopt;
  FormattedLine line;
  line.format = LineFormat::kPostgres;
  line.header_bytes = text.size() - in.rest().size() + colon + kPostgresMarker.size();
  bool has_pid = false;
  bool has_session = false;
  for (LineCursor words(in.rest().substr(0, label)); !words.rest().empty();) {
    const std::string_view word = words.word();
    // An application that quotes an error of its database has a level or a colon before it.
    if (is_level_word(strip(word, "[]")) || (word.ends_with(':') && !word.contains(']')))
      return std::nullopt;
    const std::string_view pid = before_any(word.substr(word.rfind('[') + 1), "]");
    if (!has_pid && word.contains('[') && is_all_numbers(pid)) {
      has_pid = true;
      // Older versions of Debian add the number of the line: [1234-1]
      add_cut_field(line, {.name = "pid", .value = pid}, before_any(pid, "-"));
    }
    if (has_session || !read_postgres_session(word, line)) continue;
    has_session = true;
    line.opaque_begin = static_cast<std::size_t>(word.data() - text.data());
    line.opaque_end = line.opaque_begin + word.size();
  }
  return has_pid ? std::optional(line) : std::nullopt;
}

std::string_view first_line_of(std::string_view text) {
  text = text.substr(0, text.find('\n'));
  if (text.ends_with('\r')) text.remove_suffix(1);
  return text;
}

}  // namespace

std::string_view FormattedLine::find(std::string_view name) const {
  for (const FieldView& field : fields) {
    if (field.name == name) return field.value;
  }
  return {};
}

bool FormattedLine::hides_pair(std::string_view name, std::size_t position) const {
  // Rules select requests by these names, so a malformed request must not leave them to a pair.
  const bool is_reserved =
      name == "client_ip" || name == "method" || name == "path" || name == "status";
  // "WHERE user=7" says nothing about the user who ran the statement.
  return !find(name).empty() || (is_reserved && is_request()) ||
         (position >= opaque_begin && position < opaque_end);
}

bool FormattedLine::any_field(FunctionRef<bool(std::string_view, std::string_view)> accept) const {
  if (format != LineFormat::kCef) return any_written_field(accept);
  std::string buffer;
  return any_written_field([&](std::string_view name, std::string_view value) {
    return accept(name, without_cef_escapes(value, buffer));
  });
}

bool FormattedLine::any_written_field(
    FunctionRef<bool(std::string_view, std::string_view)> accept) const {
  for (const FieldView& field : fields) {
    if (accept(field.name, field.value)) return true;
  }
  for (std::string_view key = next_cef_key(extension, 0); !key.empty();) {
    const auto begin = static_cast<std::size_t>(key.end() - extension.begin()) + 1;
    const std::string_view next = next_cef_key(extension, begin);
    const std::string_view value(key.end() + 1, next.begin());
    if (accept(key, strip_right(value))) return true;
    key = next;
  }
  return false;
}

std::optional<FormattedLine> parse_line_format(std::string_view text) {
  if (text.starts_with('{')) return std::nullopt;
  // Most other lines cost only these two searches for a byte.
  if (text.contains('[')) {
    const std::string_view first = first_line_of(text);
    // HAProxy and nginx's errors come first, because a visitor can put an access line into them.
    const std::string_view own = without_relay_header(first);
    if (auto line = parse_haproxy_line(own, first.size())) return line;
    if (auto line = parse_nginx_error(own, first.size())) return line;
    if (auto line = parse_access_line(own, first.size())) return line;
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
  for (const std::string_view month : kMonthMarkers) add(kAccessNames, month);
  add(kUpstreamNames, kAccessMarker);
  add(kCefNames, kCefMarker);
  add(kSpringNames, kSpringMarker);
  add(kPostgresNames, kPostgresMarker);
  return markers;
}

std::size_t header_bytes(std::string_view line) {
  const auto formatted = parse_line_format(line);
  return formatted ? formatted->header_bytes : logger_header_bytes(first_line_of(line));
}

}  // namespace lignum::storage
