#include "net/client/admin/audit_chain.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/wire/client_credentials.h"
#include "raft/base/error.h"
#include "raft/base/payload.h"
#include "storage/format/decoded_record.h"
#include "storage/format/level.h"
#include "storage/text/encoding.h"

namespace lignum {

namespace {

constexpr std::size_t kAuditHashDigits = 64;

}  // namespace

std::string audit_hash(const ReadRecord& record) {
  std::string text;
  const auto add = [&text](std::string_view item) {
    text += fmt::format("{}:{},", item.size(), item);
  };
  add(std::to_string(record.event_time));
  add(record.level ? level_name(*record.level) : std::string_view());
  add(as_text(record.key.value_or(Bytes())));
  add(as_text(record.value));
  for (const FieldView& field : record.fields) {
    add(field.name);
    add(field.value);
  }
  return encode_hex(as_text(net::hash_key(text)));
}

std::string_view audit_field(const ReadRecord& record, std::string_view name) {
  const auto found = std::ranges::find(record.fields, name, &FieldView::name);
  return found == record.fields.end() ? std::string_view() : found->value;
}

std::uint64_t audit_event_number(const ReadRecord& record) {
  return parse_integer<std::uint64_t>(audit_field(record, "seq")).value_or(0);
}

Result<AuditLink> AuditLink::parse(std::string_view text) {
  const std::size_t colon = std::min(text.find(':'), text.size());
  const auto offset = parse_integer<std::uint64_t>(text.substr(0, colon));
  const std::string_view hash = text.substr(std::min(colon + 1, text.size()));
  if (!offset || hash.size() != kAuditHashDigits || !is_lowercase_hex(hash)) {
    return fail(Errc::kInvalidArgument,
                "expected OFFSET:HASH, as printed by 'logctl audit verify'");
  }
  return AuditLink{.offset = *offset, .hash = std::string(hash)};
}

std::string AuditLink::text() const { return fmt::format("{}:{}", offset, hash); }

AuditVerifier::AuditVerifier(std::uint64_t start, std::vector<Anchor> anchors)
    : start_(start), anchors_(std::move(anchors)) {}

Result<void> AuditVerifier::add(const ReadRecord& record) {
  const std::uint64_t offset = record.offset.value();
  const AuditLink link{.offset = offset, .hash = audit_hash(record)};
  const std::optional<AuditLink> before = std::exchange(head_, link);
  const std::uint64_t expected = before ? before->offset + 1 : start_;
  if (offset != expected) {
    return fail(Errc::kCorrupt,
                fmt::format("the records at offsets {} to {} are missing", expected, offset - 1));
  }
  const std::string_view prev = audit_field(record, "prev");
  if (before && prev != before->hash) {
    return fail(Errc::kCorrupt,
                fmt::format("the chain is broken between offsets {} and {}: one of these records "
                            "was changed or inserted",
                            before->offset, offset));
  }
  if (offset == 0 && !prev.empty()) {
    return fail(Errc::kCorrupt, "the record at offset 0 has a predecessor, which was removed");
  }
  // The oldest record still proves the hash of the one before it.
  if (!before && offset > 0) TRY(check_anchors({.offset = offset - 1, .hash = std::string(prev)}));
  return check_anchors(link);
}

Result<void> AuditVerifier::check_anchors(const AuditLink& link) const {
  for (const Anchor& anchor : anchors_) {
    if (anchor.link.offset != link.offset || anchor.link.hash == link.hash) continue;
    return fail(
        Errc::kCorrupt,
        fmt::format("offset {} does not match {}: this record or an earlier one was changed",
                    link.offset, anchor.source));
  }
  return {};
}

Result<void> AuditVerifier::finish() const {
  const std::uint64_t end = head_ ? head_->offset + 1 : start_;
  for (const Anchor& anchor : anchors_) {
    if (anchor.link.offset >= end) {
      return fail(Errc::kCorrupt,
                  fmt::format("the audit log ends before offset {}, {}: records were removed",
                              anchor.link.offset, anchor.source));
    }
    if (!anchor.may_expire && (!head_ || anchor.link.offset + 1 < start_)) {
      return fail(
          Errc::kTrimmed,
          fmt::format("{} cannot be checked, because the audit log now begins at offset {}; "
                      "unless it is older than audit.retention, records were removed. "
                      "Look for a trim with: logctl audit name=__audit/0",
                      anchor.source, start_));
    }
  }
  return {};
}

}  // namespace lignum
