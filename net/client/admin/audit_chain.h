#pragma once

// The hash chain of the audit log (docs/operating/audit.md). The field `prev` of each record has
// the SHA-256 of the previous record. The nodes build the chain, and `logctl audit verify` checks
// it.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "storage/format/decoded_record.h"

namespace lignum {

// Returns the SHA-256 of a record as 64 hexadecimal digits. It covers the event time, level, key,
// message and fields, but not the position, which the chain implies.
[[nodiscard]] std::string audit_hash(const ReadRecord& record);

// Returns the value of the first field called `name`, or an empty string.
[[nodiscard]] std::string_view audit_field(const ReadRecord& record, std::string_view name);

// Returns the number of the record's event (the field `seq`), or 0 if it has none.
[[nodiscard]] std::uint64_t audit_event_number(const ReadRecord& record);

// A record of the audit log. Its hash also identifies all earlier records.
struct AuditLink {
  std::uint64_t offset = 0;
  std::string hash;

  // Parses "OFFSET:HASH". Fails with kInvalidArgument.
  [[nodiscard]] static Result<AuditLink> parse(std::string_view text);
  [[nodiscard]] std::string text() const;
};

// Checks the records of the audit log, from the oldest one that is retained to the newest.
class AuditVerifier {
 public:
  // A head that the log must contain. `source` names it in messages: "the saved head".
  struct Anchor {
    AuditLink link;
    std::string source;
    // It is no error if retention has deleted the record.
    bool may_expire = false;
  };

  // `start` is the first offset that the stream retains.
  AuditVerifier(std::uint64_t start, std::vector<Anchor> anchors);

  // Fails with kCorrupt if the record does not continue the chain, or contradicts an anchor. The
  // verifier then continues from this record, so that later breaks are found, too.
  [[nodiscard]] Result<void> add(const ReadRecord& record);
  // Call after the last record. Fails with kCorrupt if the log ends before an anchor, or with
  // kTrimmed if it begins after one.
  [[nodiscard]] Result<void> finish() const;

  // The newest record so far.
  [[nodiscard]] const std::optional<AuditLink>& head() const { return head_; }

 private:
  [[nodiscard]] Result<void> check_anchors(const AuditLink& link) const;

  const std::uint64_t start_;
  const std::vector<Anchor> anchors_;
  std::optional<AuditLink> head_;
};

}  // namespace lignum
