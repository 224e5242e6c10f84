#include "storage/query/prefilter.h"

#include <string.h>  // NOLINT(modernize-deprecated-headers): memmem is not in <cstring>.

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>

#include "raft/base/payload.h"
#include "storage/query/condition.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/unicode.h"
#include "storage/text/encoding.h"

namespace lignum::query {

namespace {

// A word is not stored verbatim if it contains a color sequence, a JSON escape, or a character that
// normalization changes.
bool may_hide_tokens(std::string_view text) {
  return text.contains('\x1b') || text.contains('\\') || may_hide_literals(text);
}

}  // namespace

Prefilter::Prefilter(const Node& root, Bytes records) : root_(root), records_(as_text(records)) {}

bool Prefilter::may_match(Bytes some) { return may_match(root_, as_text(some)); }

bool Prefilter::has_literal(const std::string& literal, std::string_view some) {
  if (!may_continue(some.size())) return false;
  if (lowercase_.size() != records_.size()) {
    lowercase_.resize(records_.size());
    std::ranges::transform(records_, lowercase_.begin(), [](char c) { return ascii_lower(c); });
    needs_decoding_ = may_hide_tokens(records_);
  }
  const auto at = static_cast<std::size_t>(some.data() - records_.data());
  return ::memmem(&lowercase_[at], some.size(), literal.data(), literal.size()) != nullptr ||
         (needs_decoding_ && may_hide_tokens(some));
}

bool Prefilter::may_match(const Node& node, std::string_view some) {
  const auto child_may = [&](const Node& child) { return may_match(child, some); };
  const std::string& literal = node.condition.literal();
  switch (node.kind) {
    case Node::Kind::kAll:
      return std::ranges::all_of(node.children, child_may);
    case Node::Kind::kAny:
      return std::ranges::any_of(node.children, child_may);
    case Node::Kind::kText:
      if (!literal.empty()) return has_literal(literal, some);
      return node.condition.may_hold_in(some) || some.contains("\x1b[");
    case Node::Kind::kField:
      if (node.tests_stream()) return true;
      if (node.name == kLineName && !node.written) return node.condition.may_hold_in(some);
      // An inline pair in the text has the same value, and therefore the same literal.
      return literal.empty() || has_literal(literal, some);
    case Node::Kind::kNot:
    case Node::Kind::kLevels:
    case Node::Kind::kTime:
      break;
  }
  return true;
}

}  // namespace lignum::query
