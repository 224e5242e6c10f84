#include "storage/query/text_forms.h"

#include <string>
#include <string_view>

#include "raft/base/function_ref.h"
#include "storage/parse/line_parser.h"
#include "storage/query/json_normalization.h"
#include "storage/query/unicode.h"

namespace lignum::query {

namespace {

using FormVisitor = FunctionRef<void(std::string_view)>;

void visit_unicode_forms(std::string_view text, FormVisitor visit) {
  visit(text);
  if (is_ascii(text)) return;
  std::string buffer;
  for (const Case letters : {Case::kExact, Case::kFolded}) {
    const std::string_view form = normalized(text, letters, buffer);
    if (form != text) visit(form);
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
