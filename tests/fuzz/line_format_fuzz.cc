// Fuzzes the recognition of line formats, and checks what searches of column files assume about it
// (storage/parse/line_format.h).

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>

#include "raft/base/check.h"
#include "raft/base/payload.h"
#include "storage/columns/value_splitter.h"
#include "storage/format/decoded_record.h"
#include "storage/parse/line_format.h"
#include "tests/fuzz/fuzz.h"

namespace lignum::fuzz::line_format_fuzz {

namespace {

using storage::FormattedLine;

void check_values(std::string_view text, const FormattedLine& line) {
  for (const FieldView& field : line.fields) {
    CHECK(std::ranges::any_of(storage::format_markers(field.name),
                              [text](std::string_view marker) { return text.contains(marker); }));
  }
  const bool decodes = line.format == storage::LineFormat::kCef && text.contains('\\');
  line.any_field([&](std::string_view /*name*/, std::string_view value) {
    if (decodes) return false;
    const auto begin = static_cast<std::size_t>(value.data() - text.data());
    const std::size_t end = begin + value.size();
    CHECK(begin <= end && end <= text.size());
    CHECK(begin == 0 || value.starts_with('/') || !columns::is_alphanumeric(text[begin - 1]));
    CHECK(end == text.size() || !columns::is_alphanumeric(text[end]));
    return false;
  });
}

// Returns the template with a 0 for each variable, or an empty string if there is none.
std::string sample_of(std::string_view text) {
  columns::ValueSplitter splitter;
  std::string sample(splitter.split(text) ? splitter.template_text() : "");
  std::ranges::replace_if(sample, columns::is_placeholder, '0');
  return sample;
}

}  // namespace

FUZZ_TARGET(line_format, bytes) {
  const std::string_view text = text_of(bytes);
  const auto line = storage::parse_line_format(text);
  if (line) check_values(text, *line);
  const std::string sample = sample_of(text);
  if (sample.empty() || sample.contains(storage::kCefMarker)) return;
  CHECK(sample_of(text.substr(0, storage::header_bytes(text))).size() ==
        storage::header_bytes(sample));
  const auto same = storage::parse_line_format(sample);
  CHECK(line.has_value() == same.has_value());
  if (!line || !same) return;
  CHECK(line->format == same->format);
  CHECK(sample_of(text.substr(0, line->opaque_begin)).size() == same->opaque_begin);
  CHECK(sample_of(text.substr(0, line->opaque_end)).size() == same->opaque_end);
  columns::ValueSplitter splitter;
  CHECK(splitter.split(text));
  const auto is_exempt = [&](std::string_view name) {
    const auto source = std::ranges::find(same->sources, name, &FieldView::name);
    if (source == same->sources.end() || source->value.empty()) return false;
    const std::string_view piece = splitter.template_text().substr(
        static_cast<std::size_t>(source->value.data() - sample.data()), source->value.size());
    return piece.contains(static_cast<char>(columns::VariableKind::kClock)) ||
           piece.contains(static_cast<char>(columns::VariableKind::kUuid));
  };
  for (const auto& fields : {line->fields, same->fields}) {
    for (const FieldView& field : fields)
      CHECK(is_exempt(field.name) || sample_of(line->find(field.name)) == same->find(field.name));
  }
}

}  // namespace lignum::fuzz::line_format_fuzz
