#include "storage/query/text_forms.h"

#include <cstddef>
#include <string>
#include <string_view>

#include "raft/base/function_ref.h"
#include "storage/parse/line_parser.h"
#include "storage/query/json_normalization.h"
#include "storage/query/unicode.h"

namespace lignum::query {

namespace {

using FormVisitor = FunctionRef<void(std::string_view)>;

// True if a valid character outside of ASCII begins at `at`, which is not the last byte.
bool starts_multibyte_character(std::string_view text, std::size_t at) {
  // One test of both bytes rules out most positions. Two would be mispredicted in random bytes.
  const unsigned two = unsigned{static_cast<unsigned char>(text[at])} << 8U |
                       static_cast<unsigned char>(text[at + 1]);
  return (two & 0xC0C0U) == 0xC080U && character_at(text, at).code != Character::kInvalid;
}

// Returns the runs of valid UTF-8 that are not pure ASCII, with an invalid byte between them.
// Normalization does not reach across invalid bytes, so in the rest it changes only the case. That
// rest is nearly all of a binary value.
std::string runs_to_normalize(std::string_view text) {
  std::string runs;
  for (std::size_t at = skip_ascii(text, 0); at + 1 < text.size(); ++at) {
    if (!starts_multibyte_character(text, at)) continue;
    std::size_t begin = at;
    while (begin > 0 && static_cast<unsigned char>(text[begin - 1]) < 0x80U) --begin;
    while (at < text.size()) {
      const Character next = character_at(text, at);
      if (next.code == Character::kInvalid) break;
      at = skip_ascii(text, at + next.bytes);
    }
    if (!runs.empty()) runs += '\xFF';
    runs.append(text, begin, at - begin);
  }
  return runs;
}

void visit_unicode_forms(std::string_view text, FormVisitor visit) {
  visit(text);
  const std::string runs = runs_to_normalize(text);
  if (runs.empty()) return;
  std::string buffer;
  for (const Case letters : {Case::kExact, Case::kFolded}) {
    const std::string_view form = normalized(runs, letters, buffer);
    if (form != runs) visit(form);
  }
}

void visit_escaped_forms(std::string_view text, FormVisitor visit) {
  visit_unicode_forms(text, visit);
  if (const auto decoded = with_strings_unescaped(text)) visit_unicode_forms(*decoded, visit);
}

}  // namespace

void each_form(std::string_view text, FormVisitor visit) {
  visit_escaped_forms(text, visit);
  // A color may begin in the middle of a word.
  if (text.contains('\x1b')) visit_escaped_forms(storage::without_colors(text), visit);
}

}  // namespace lignum::query
