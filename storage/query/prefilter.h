#pragma once

// A fast test that rejects log records which cannot match a query, without decoding them. A search
// (server/search) runs it on each batch before the full matcher.

#include <string>
#include <string_view>

#include "raft/base/payload.h"
#include "storage/query/condition.h"

namespace lignum::query {

// Searches the encoded bytes of records for a substring of each word of the query, ignoring case,
// and for its regular expressions. This is much faster than decoding and matching.
//
// Not thread-safe. The tree and the records must outlive it.
class Prefilter {
 public:
  // `root` is the parsed query. `records` are the bytes of all records of a batch, uncompressed.
  Prefilter(const Node& root, Bytes records);

  // False if no record within `some`, which is a part of `records`, matches. False positives are
  // possible.
  [[nodiscard]] bool may_match(Bytes some);

 private:
  [[nodiscard]] bool may_match(const Node& node, std::string_view some);
  [[nodiscard]] bool has_literal(const std::string& literal, std::string_view some);

  const Node& root_;
  const std::string_view records_;
  // records_ in lowercase, computed lazily, and whether they have a byte that may hide a literal.
  std::string lowercase_;
  bool needs_decoding_ = false;
};

}  // namespace lignum::query
