#include "storage/query/member_labels.h"

#include <cstddef>
#include <string>
#include <string_view>

#include "raft/base/function_ref.h"
#include "storage/query/json_normalization.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/match_cancellation.h"
#include "storage/text/encoding.h"
#include "storage/text/json_scanner.h"

namespace lignum::query {

namespace {

// Every member repeats the names around it, so long ones would take quadratic time. This is Loki's
// default for max_label_name_length.
constexpr std::size_t kSuffixBytesMax = 1024;

// The scanner is at a valid object. Returns false once `accept` has returned true.
bool scan_member_labels(JsonScanner& in, std::string& suffix,
                        FunctionRef<bool(std::string_view, std::string_view)> accept) {
  const std::size_t outer = suffix.size();
  std::string buffer;
  return in.object(0, [&](std::string_view name) {
    suffix.resize(outer);
    suffix += label_name('_' + std::string(unescaped(name, buffer)));
    const char first = in.peek();
    if (first == '[' || first == 'n' || suffix.size() > kSuffixBytesMax) return in.value(0);
    if (first == '{') return scan_member_labels(in, suffix, accept);
    const char* const begin = in.position();
    if (!in.value(0)) return false;
    const std::string_view value(begin, in.position());
    return !accept(suffix,
                   first == '"' ? unescaped(value.substr(1, value.size() - 2), buffer) : value);
  });
}

}  // namespace

bool any_member_label(std::string_view text,
                      FunctionRef<bool(std::string_view, std::string_view)> accept) {
  if (!text.starts_with('{') || !may_continue(text.size())) return false;
  JsonScanner in(text, JsonScanner::Grammar::kFull);
  if (JsonScanner check = in; !check.value(0) || !strip(check.rest()).empty()) return false;
  std::string suffix;
  return !scan_member_labels(in, suffix, accept);
}

std::string_view member_suffix(std::string_view label, std::string_view field) {
  if (!label.contains('_') || is_reserved_label(label)) return {};
  const std::string outer = label_name(field);
  if (!label.starts_with(outer)) return {};
  label.remove_prefix(outer.size());
  return label.starts_with('_') ? label : std::string_view();
}

}  // namespace lignum::query
