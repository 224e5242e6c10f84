#pragma once

// The forms in which a query compares a text. The Bloom filter of a search index has the words of
// all of them, so a change requires a new version of its keys
// (storage/columns/search/filter_keys.cc).

#include <string_view>

#include "raft/base/function_ref.h"

namespace lignum::query {

// Calls `visit` for every form in which a condition compares the text: original, normalized and
// case-folded, each with and without color sequences and JSON escapes. A form may be repeated.
// If the text is not valid UTF-8, its normalized forms lack the runs of pure ASCII between invalid
// bytes, which differ from the original at most in case.
void each_form(std::string_view text, FunctionRef<void(std::string_view form)> visit);

}  // namespace lignum::query
