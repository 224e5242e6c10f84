#pragma once

#include <string>
#include <string_view>

#include "raft/base/payload.h"
#include "storage/query/condition.h"

namespace lignum::query {

// Rules records out by their bytes as they are stored, which is much faster than to decode and
// match them. It looks for a piece of each word, in any case, and for patterns.
//
// Used by one thread. The tree and the records outlive it.
class Prefilter {
 public:
  // `records` are the bytes of all records of a batch, uncompressed.
  Prefilter(const Node& root, Bytes records);

  // False if no record matches that lies within `some`, which is a part of `records`. Sometimes
  // true without a reason.
  [[nodiscard]] bool may_match(Bytes some);

 private:
  [[nodiscard]] bool may_match(const Node& node, std::string_view some);
  [[nodiscard]] bool has_literal(const std::string& literal, std::string_view some);

  const Node& root_;
  const std::string_view records_;
  // records_ in lower case, once it is needed; and whether they have a byte that may hide a piece.
  std::string lowercase_;
  bool needs_decoding_ = false;
};

}  // namespace lignum::query
