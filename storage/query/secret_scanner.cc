#include "storage/query/secret_scanner.h"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>
#include <vector>

#include "storage/parse/json_record.h"
#include "storage/parse/line_format.h"
#include "storage/parse/line_parser.h"
#include "storage/query/json_normalization.h"
#include "storage/query/written_pair.h"
#include "storage/text/encoding.h"

namespace lignum::query {

namespace {

// Values nest, as in a=b=c=d, so showing each one whole would take quadratic time.
constexpr std::size_t kSampleBytesMax = 256;
// Deeper objects and arrays are scanned like malformed JSON.
constexpr std::size_t kOpenBracketsMax = 128;
// A text within more layers of quotes and colors is masked whole. Its own quotes would have
// thousands of backslashes.
constexpr std::size_t kLayersMax = 16;

std::string_view last_name_bytes(std::string_view name) {
  return name.substr(name.size() - std::min(name.size(), kPairNameBytesMax));
}

void shift_secrets(std::span<Secret> secrets, std::size_t bytes) {
  for (Secret& each : secrets) {
    for (std::size_t* position : {&each.begin, &each.end, &each.match_begin, &each.match_end})
      *position += bytes;
  }
}

enum class TextEncoding : std::uint8_t { kColors, kEscapes };

// The size of a plain byte, an escape or a color code, before and after decoding.
struct UnitBytes {
  std::size_t written = 1;
  std::size_t decoded = 1;
};

UnitBytes first_unit(std::string_view text, TextEncoding encoding, std::string& buffer) {
  const bool has_colors = encoding == TextEncoding::kColors;
  const std::size_t code = has_colors ? storage::color_bytes(text) : escape_bytes(text);
  if (code == 0) return {};
  return {.written = code,
          .decoded = has_colors ? 0 : unescaped(text.substr(0, code), buffer).size()};
}

// Converts positions in the decoded form of `text` to positions in `text`, so that all bytes
// outside of a secret stay as they were written.
void locate_in_written(std::span<Secret> secrets, std::string_view text, TextEncoding encoding) {
  // The position, whether something begins there, and where it is stored.
  std::vector<std::tuple<std::size_t, bool, std::size_t*>> positions;
  for (Secret& each : secrets) {
    for (std::size_t* at : {&each.begin, &each.match_begin}) positions.emplace_back(*at, true, at);
    for (std::size_t* at : {&each.end, &each.match_end}) positions.emplace_back(*at, false, at);
    if (encoding == TextEncoding::kColors || !each.replacement.contains('"')) continue;
    std::string escaped;
    append_json(each.replacement, escaped);
    each.replacement = escaped.substr(1, escaped.size() - 2);
  }
  std::ranges::sort(positions);
  std::size_t written = 0;
  std::size_t decoded = 0;
  std::string buffer;
  for (const auto& [wanted, begins, result] : positions) {
    while (written < text.size()) {
      const auto [code, meaning] = first_unit(text.substr(written), encoding, buffer);
      // A secret includes each escape that it touches, and none of the colors around it.
      if (begins ? decoded + meaning > wanted : decoded >= wanted) break;
      written += code;
      decoded += meaning;
    }
    *result = written;
  }
}

// Scans one text. Each string in it gets a scanner of its own, after one layer has been decoded.
class SecretScanner {
 public:
  // What the scanners of all layers share.
  struct Scan {
    const SecretSelector& selector;
    std::vector<Secret> found = {};
    std::size_t layers = 0;
    // The total size of those layers.
    std::size_t bytes = 0;
  };

  // Appends the secrets of `named.value` to `scan.found`. It has no name if that is empty.
  static void run(Scan& scan, const NamedValue& named) {
    const std::string_view text = named.value;
    if (text.empty()) return;
    if (scan.layers == kLayersMax)
      return scan.found.push_back({.end = text.size(), .match_end = text.size()});
    ++scan.layers;
    scan.bytes += text.size();
    if (SecretScanner scanner(scan, named); scanner.has_memory()) scanner.read(named);
    --scan.layers;
    scan.bytes -= text.size();
  }

 private:
  // An object or array that is not closed yet.
  struct Bracket {
    std::size_t path_bytes = 0;
    // The elements of an array have its name, which is the end of that path.
    std::size_t name_bytes = 0;
    bool is_object = false;
  };

  SecretScanner(Scan& scan, const NamedValue& named)
      : scan_(scan), text_(named.value), outer_(named.path), name_bytes_(named.name.size()) {}

  void read(NamedValue named) {
    const std::string plain = storage::may_have_colors(text_) ? storage::without_colors(text_) : "";
    if (!plain.empty() && plain.size() < text_.size()) {
      const std::size_t first = scan_.found.size();
      named.value = plain;
      run(scan_, named);
      locate_in_written(found_since(first), text_, TextEncoding::kColors);
      return scan_.selector.select_in_text(text_, scan_.found);
    }
    if (!named.name.empty()) scan_.selector.select_by_name(named, scan_.found);
    // Most values are a word or a number.
    if (std::ranges::any_of(text_, may_have_structure)) {
      path_ = outer_;
      if (read_structure()) return;
      read_line_format();
    }
    scan_.selector.select_in_text(text_, scan_.found);
  }

  static bool may_have_structure(char c) { return may_separate_pair(c) || c == '[' || c == '\\'; }

  // Returns true if all of the text is JSON.
  bool read_structure() {
    // The text from here to at_ is not JSON.
    std::size_t text_begin = 0;
    const std::size_t stripped_bytes = strip(text_).size();
    while (at_ < text_.size()) {
      const std::size_t begin = at_;
      if (!begins_json()) {
        read_text();
        continue;
      }
      const bool is_valid = read_json();
      // Without a string, it may be a text such as [52.5, 13.4].
      if (is_valid && at_ - begin == stripped_bytes) return text_.contains('"');
      if (at_ == begin) read_text();
      read_escaped_text(text_begin, begin);
      text_begin = at_;
    }
    read_escaped_text(text_begin, text_.size());
    return false;
  }

  // ---------------------------------------------------------------- text

  void read_text() {
    const char next = text_[at_];
    if (const auto pair = may_separate_pair(next) ? pair_at(text_, at_) : std::nullopt) {
      if (has_memory()) read_pair(*pair);
      return;
    }
    ++at_;
    // Go prints an object as map[pin:7].
    if (next == '{' || next == '[') open(text_.substr(0, at_).ends_with("map[") ? '{' : next);
    if (next == '}' || next == ']') close();
  }

  void read_pair(const WrittenPair& pair) {
    set_name(pair.name);
    name_begin_ = offset_of(pair.name);
    at_ = pair.value_begin;
    const std::string_view sample = pair.value_in(text_.substr(at_, kSampleBytesMax));
    const std::string_view content = without_quotes(sample);
    const bool is_nested = sample.starts_with('{') || sample.starts_with('[');
    NamedValue named = current(content);
    if (content.size() == sample.size() && !is_nested) {
      const bool is_in_object = !open_.empty() && open_.back().is_object;
      if (pair.is_prose && !is_in_object) {
        named.kind = NamedValue::Kind::kProse;
      } else if (!begins_tuple(sample)) {
        named.kind = NamedValue::Kind::kToken;
      }
    }
    const std::size_t first = scan_.found.size();
    if (!content.empty()) scan_.selector.select_by_name(named, scan_.found);
    if (!is_nested || scan_.found.size() > first) clear_name();
    const auto reaches_end = [&](const Secret& each) { return each.end == content.size(); };
    // The whole value is measured only if it is then skipped, so that no byte is read twice.
    const bool is_cut = std::ranges::any_of(found_since(first), reaches_end);
    const std::string_view value = is_cut ? pair.value_in(text_.substr(at_)) : sample;
    const std::size_t content_bytes = without_quotes(value).size();
    for (Secret& each : found_since(first)) {
      if (reaches_end(each)) each.end = each.match_end = content_bytes;
      const bool is_whole = each.end - each.begin == content_bytes;
      shift_secrets({&each, 1}, offset_of(content));
      each.match_begin = name_begin_;
      // A pattern such as \S+ also matches the opening quote in the text, and would remove only
      // that.
      if (!is_whole || value.size() == content_bytes) continue;
      each = whole(value, value.front() + each.replacement.append(value.substr(1 + content_bytes)));
    }
    if (is_cut) at_ += value.size();
  }

  // As in a search, quotes are not paired, because a stray one would hide the strings after it.
  void read_escaped_text(std::size_t begin, std::size_t end) {
    const std::string_view written = text_.substr(begin, end - begin);
    std::string buffer;
    if (unescaped(written, buffer).size() < written.size())
      read_string({.path = outer_, .name = {}, .value = written});
  }

  void read_line_format() {
    const auto line = storage::parse_line_format(text_);
    if (!line) return;
    line->any_written_field([this](std::string_view name, std::string_view value) {
      const std::size_t first = scan_.found.size();
      if (!value.empty())
        scan_.selector.select_by_name({.path = name, .name = name, .value = value}, scan_.found);
      shift_secrets(found_since(first), offset_of(value));
      return !has_memory();
    });
  }

  // ---------------------------------------------------------------- JSON

  [[nodiscard]] bool begins_json() const {
    if (text_[at_] != '{' && text_[at_] != '[') return false;
    return strip_left(text_.substr(at_ + 1)).starts_with('"') ||
           (at_ == 0 && text_.front() == '[' && text_.back() == ']');
  }

  // Reads an object or array. Returns false at the first token that JSON does not allow there.
  bool read_json() {
    const std::size_t depth = open_.size();
    name_begin_ = at_;
    if (!read_byte_list() && !open_json()) return false;
    while (open_.size() > depth) {
      at_ = std::min(text_.find_first_not_of(" \t\r\n,", at_), text_.size());
      if (at_ == text_.size() || !has_memory()) return false;
      if (text_[at_] == '}' || text_[at_] == ']') {
        ++at_;
        close();
      } else if (const std::size_t begin = at_; !read_member()) {
        at_ = begin;
        return false;
      }
    }
    return true;
  }

  bool open_json() {
    const bool has_space = open(text_[at_]);
    if (has_space) ++at_;
    return has_space;
  }

  // Reads an element of an array, or a name and its value. It only opens a nested value. Nothing is
  // scanned before the syntax is known to be valid, because the caller would scan it again as text.
  bool read_member() {
    name_begin_ = at_;
    std::string_view name;
    std::string_view colon = ":";
    if (open_.back().is_object) {
      name = json_scalar_at(text_.substr(at_), ":");
      if (!name.starts_with('"')) return false;
      const std::string_view rest =
          strip_left(strip_left(text_.substr(at_ + name.size())).substr(1));
      colon = {name.end(), rest.begin()};
      at_ = offset_of(rest);
      std::string buffer;
      set_name(unescaped(without_quotes(name), buffer));
    }
    const std::string_view rest = text_.substr(at_);
    if (rest.starts_with('{') || rest.starts_with('[')) {
      const bool is_secret = !name.empty() && skip_secret_container(colon);
      if (!is_secret && !read_byte_list() && !open_json()) return false;
    } else {
      const std::string_view scalar = json_scalar_at(rest, ",]}");
      if (scalar.empty()) return false;
      read_scalar(scalar, colon);
    }
    clear_name();
    if (!name.empty()) read_string({.path = {}, .name = {}, .value = without_quotes(name)});
    return true;
  }

  bool skip_secret_container(std::string_view colon) {
    NamedValue named = current(enclosed_value(text_.substr(at_, kSampleBytesMax)));
    named.colon = colon;
    named.quote = "";
    std::vector<Secret> parts;
    scan_.selector.select_by_name(named, parts);
    if (std::ranges::count(parts, 0U, &Secret::begin) == 0) return false;
    replace_json(enclosed_value(text_.substr(at_)), '"' + std::string(kMaskedText) + '"');
    return true;
  }

  void read_scalar(std::string_view written, std::string_view colon) {
    NamedValue named = current(without_quotes(written));
    named.colon = colon;
    if (written.starts_with('"')) {
      const std::size_t first = scan_.found.size();
      read_string(named);
      for (Secret& each : found_since(first)) {
        // If the match is only a name, as for pin.* in ["--pin","7"], its value may follow later.
        const std::string_view secret = text_.substr(each.begin, each.end - each.begin);
        if (each.match_begin < each.begin || secret.contains('=')) ++each.string_depth;
        if (each.match_begin == at_ + 1) each.match_begin = name_begin_;
      }
    } else if (written != "null") {
      named.quote = "";
      if (const auto text = masked(named)) return replace_json(written, '"' + *text + '"');
    }
    at_ += written.size();
  }

  // journald writes a value that is not UTF-8 as a list of bytes. Returns false unless such a list
  // follows and has a secret.
  bool read_byte_list() {
    const std::size_t end = text_.find_first_not_of("0123456789, ", at_ + 1);
    if (text_[at_] != '[' || end == std::string_view::npos || text_[end] != ']') return false;
    const std::string_view written = text_.substr(at_, end + 1 - at_);
    const std::optional<std::string> bytes = storage::byte_list(written);
    const std::optional<std::string> text = bytes ? masked(current(*bytes)) : std::nullopt;
    if (!text) return false;
    std::string list;
    for (const char byte : *text)
      list += (list.empty() ? '[' : ',') + std::to_string(static_cast<unsigned char>(byte));
    replace_json(written, list + ']');
    return true;
  }

  void replace_json(std::string_view written, std::string replacement) {
    scan_.found.push_back(whole(written, std::move(replacement)));
    at_ += written.size();
  }

  // ---------------------------------------------------------------- both

  // `named.value` is a part of the text, with its escapes.
  void read_string(NamedValue named) {
    const std::string_view written = named.value;
    const std::size_t first = scan_.found.size();
    std::string buffer;
    named.value = unescaped(written, buffer);
    run(scan_, named);
    locate_in_written(found_since(first), written, TextEncoding::kEscapes);
    shift_secrets(found_since(first), offset_of(written));
  }

  // Returns the value without its secrets, if it has any.
  [[nodiscard]] std::optional<std::string> masked(const NamedValue& named) const {
    Scan inner{.selector = scan_.selector, .layers = scan_.layers, .bytes = scan_.bytes};
    run(inner, named);
    if (inner.found.empty()) return std::nullopt;
    return without_secrets(named.value, std::move(inner.found));
  }

  [[nodiscard]] Secret whole(std::string_view value, std::string replacement) const {
    const std::size_t end = offset_of(value) + value.size();
    return {.begin = offset_of(value),
            .end = end,
            .match_begin = name_begin_,
            .match_end = end,
            .replacement = std::move(replacement)};
  }

  bool open(char bracket) {
    if (open_.size() == kOpenBracketsMax) return false;
    open_.push_back(
        {.path_bytes = path_.size(), .name_bytes = name_bytes_, .is_object = bracket == '{'});
    return true;
  }
  void close() {
    if (!open_.empty()) open_.pop_back();
    clear_name();
  }
  // Returns to the name of the innermost bracket.
  void clear_name() {
    path_.resize(open_.empty() ? outer_.size() : open_.back().path_bytes);
    name_bytes_ = open_.empty() ? 0 : open_.back().name_bytes;
  }
  void set_name(std::string_view name) {
    clear_name();
    // LogQL's parsers remove the spaces around a name.
    name = last_name_bytes(strip(name));
    path_.append(path_.empty() ? "" : ".").append(name);
    name_bytes_ = name.size();
  }
  [[nodiscard]] NamedValue current(std::string_view value) const {
    const std::string_view path = last_name_bytes(path_);
    return {.path = path, .name = path.substr(path.size() - name_bytes_), .value = value};
  }

  // Ends the scan if it returns false.
  bool has_memory() {
    // A value is decoded and then copied behind its name. The vector grows by doubling, and the
    // positions in it are sorted.
    if (scan_.selector.may_use(4 * (scan_.bytes + scan_.found.size() * sizeof(Secret))))
      return true;
    at_ = text_.size();
    return false;
  }
  [[nodiscard]] std::span<Secret> found_since(std::size_t first) {
    return std::span(scan_.found).subspan(first);
  }
  [[nodiscard]] std::size_t offset_of(std::string_view part) const {
    return static_cast<std::size_t>(part.data() - text_.data());
  }

  Scan& scan_;
  const std::string_view text_;
  // The path of the text itself.
  const std::string_view outer_;
  std::size_t at_ = 0;
  std::vector<Bracket> open_;
  // The path of the next value, the size of its last name, and where that is written.
  std::string path_;
  std::size_t name_bytes_;
  std::size_t name_begin_ = 0;
};

}  // namespace

std::vector<Secret> find_secrets(const SecretSelector& selector, std::string_view field,
                                 std::string_view text) {
  SecretScanner::Scan scan{.selector = selector};
  field = last_name_bytes(field);
  SecretScanner::run(scan, {.path = field, .name = field, .value = text});
  return std::move(scan.found);
}

std::string without_secrets(std::string_view text, std::vector<Secret> secrets) {
  std::erase_if(secrets, [](const Secret& each) { return each.begin >= each.end; });
  // In INFO {"url":"/?pin=7","a":1}, the pattern pin=(\S+) matches both in the string and in the
  // line. Only the former knows where the value ends. Otherwise the longest secret counts.
  std::ranges::sort(secrets, {}, [](const Secret& each) {
    return std::tuple(each.begin, !each.is_rest, ~each.string_depth, ~each.end,
                      each.replacement.size());
  });
  secrets.erase(std::ranges::unique(secrets, {}, &Secret::begin).begin(), secrets.end());
  std::string masked;
  std::size_t copied = 0;
  for (auto next = secrets.begin(); next != secrets.end();) {
    const Secret& first = *next;
    masked += text.substr(copied, first.begin - copied);
    bool is_rest = false;
    for (copied = first.end; next != secrets.end() && next->begin <= copied; ++next) {
      copied = std::max(copied, next->end);
      is_rest |= next->is_rest;
    }
    masked += copied == first.end ? first.replacement : kMaskedText;
    if (is_rest) masked += " [too many matches; the rest is masked]";
  }
  return masked.append(text.substr(copied));
}

}  // namespace lignum::query
