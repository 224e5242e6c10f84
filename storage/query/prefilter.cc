#include "storage/query/prefilter.h"

#include <string.h>  // NOLINT(modernize-deprecated-headers): memmem is not in <cstring>.

#include <algorithm>
#include <cstddef>
#include <string>
#include <string_view>

#include "raft/base/payload.h"
#include "storage/query/condition.h"
#include "storage/query/labels.h"
#include "storage/query/match_guard.h"
#include "storage/query/unicode.h"

namespace lignum::query {

namespace {

std::string_view as_text(Bytes bytes) {
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

// A word is not stored as it reads if it has a colour in it, an escape of JSON, or a character that
// normalization changes.
bool may_hide_words(std::string_view text) {
  return text.contains('\x1b') || text.contains('\\') || may_hide_pieces(text);
}

// JSON's 1e3 is compared as 1000.
bool may_be_a_number(std::string_view piece) {
  return piece.find_first_not_of("0123456789einf") == std::string_view::npos;
}

}  // namespace

Prefilter::Prefilter(const Node& root, Bytes records) : root_(root), records_(as_text(records)) {}

bool Prefilter::may_match(Bytes some) { return may_match(root_, as_text(some)); }

bool Prefilter::has_piece(const std::string& piece, std::string_view some) {
  if (!may_continue(some.size())) return false;
  if (small_.size() != records_.size()) {
    small_.resize(records_.size());
    std::ranges::transform(records_, small_.begin(), [](char c) {
      return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
    });
    is_odd_ = may_hide_words(records_);
  }
  const auto at = static_cast<std::size_t>(some.data() - records_.data());
  return ::memmem(&small_[at], some.size(), piece.data(), piece.size()) != nullptr ||
         (is_odd_ && may_hide_words(some));
}

bool Prefilter::may_match(const Node& node, std::string_view some) {
  const auto child_may = [&](const Node& child) { return may_match(child, some); };
  const std::string& piece = node.condition.piece();
  switch (node.kind) {
    case Node::Kind::kAll:
      return std::ranges::all_of(node.children, child_may);
    case Node::Kind::kAny:
      return std::ranges::any_of(node.children, child_may);
    case Node::Kind::kText:
      if (!piece.empty()) return has_piece(piece, some);
      return node.condition.may_hold_in(some) || some.contains("\x1b[");
    case Node::Kind::kField:
      if (node.name == kLineName && !node.written) return node.condition.may_hold_in(some);
      // A pair that is written in the text has the same value, and so the same piece.
      return may_be_a_number(piece) || has_piece(piece, some);
    case Node::Kind::kNot:
    case Node::Kind::kLevels:
    case Node::Kind::kTime:
      break;
  }
  return true;
}

}  // namespace lignum::query
