#pragma once

// The labels of one log line in the Loki-compatible API. They start as the stream, level and fields
// of a record. The stages of a LogQL query (Loki's query language), such as `| json`, then read and
// change them.

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "net/client/client.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/types.h"
#include "storage/format/decoded_record.h"
#include "storage/format/record_origin.h"
#include "storage/query/exact_matching.h"
#include "storage/query/member_labels.h"

namespace lignum::logql {

// A stage that fails on a line keeps the line and reports the failure in these two labels.
inline constexpr std::string_view kErrorLabel = "__error__";
inline constexpr std::string_view kErrorDetailsLabel = "__error_details__";
// Appended to a label name that is already in use.
inline constexpr std::string_view kExtractedSuffix = query::kExtractedSuffix;
// The label detected_level of a record without a level.
inline constexpr std::string_view kUnknownLevel = "unknown";
// The field in which a record keeps a `level` that is not the name of one, such as "audit" or "30".
inline constexpr std::string_view kOtherLevel = "level_";
// Limits the names of the labels from a line's JSON, and those from the objects in its fields. Each
// repeats the names around it, so one record could otherwise expand to gigabytes.
inline constexpr std::size_t kMemberNameBytesMax = std::size_t{4} << 20;

[[nodiscard]] inline bool is_error_label(std::string_view name) {
  return name == kErrorLabel || name == kErrorDetailsLabel;
}
[[nodiscard]] inline bool is_level_label(std::string_view name) {
  return name == "level" || name == "detected_level";
}
// True for the values of the label `stream` that Kubernetes and Docker agents send.
[[nodiscard]] inline bool is_container_output(std::string_view value) {
  return value == "stdout" || value == "stderr";
}

struct LokiLabel {
  enum class Origin : std::uint8_t {
    kStream,  // identifies the stream: an indexed label
    kRecord,  // the level and the fields: structured metadata
    kParsed,  // found in the line by a stage such as `| json`
  };
  std::string name;
  std::string value;
  Origin origin = Origin::kRecord;
};

// Converts a field name to a Loki label name: k8s.pod.name becomes k8s_pod_name.
[[nodiscard]] std::string label_name(std::string_view field);

// Returns a name without any kExtractedSuffix. Only labels with the same base name can collide, so
// the others, except kOtherLevel, do not affect their names or values.
[[nodiscard]] inline std::string_view base_name(std::string_view name) {
  while (name.ends_with(kExtractedSuffix)) name.remove_suffix(kExtractedSuffix.size());
  return name;
}

// False for the names that have rules of their own, which a member of a field never receives.
[[nodiscard]] inline bool may_name_member(std::string_view name) {
  return !query::is_reserved_label(name) && !is_level_label(name) &&
         !name.ends_with(kExtractedSuffix);
}

// For each base name that a query reads: the position of the last stage that does.
using LabelUses = std::map<std::string, std::size_t, std::less<>>;

// The labels of a record: `stream`, `level` if the record has one, `detected_level`, and the
// fields. A name that is already in use gets the suffix "_extracted". The members of fields
// (storage/query/member_labels.h) come last, and are omitted if their name is in use. `stream`
// is the name of the stream, unless the record or its line has a value of its own for it.
//
// The labels and their line are charged to the request's memory meter as temporary memory. If the
// meter refuses the charge for a label, the label is not set, so the caller must call
// MemoryMeter::check(). The labels are also arbitrary once the thread's MatchGuard has failed.
class LokiLabels {
 public:
  // kOmit is for a caller that has already turned the members that it needs into fields.
  enum class Members : std::uint8_t { kAdd, kOmit };

  LokiLabels() = default;
  // If `uses` is not null, other labels are never set. It and `memory` outlive the labels and their
  // copies.
  explicit LokiLabels(const ReadRecord& record,
                      net::MemoryMeter& memory = net::MemoryMeter::unlimited(),
                      const LabelUses* uses = nullptr, Members members = Members::kAdd);

  // False if setting this label would have no effect.
  [[nodiscard]] bool wants(std::string_view name) const {
    return uses_ == nullptr || uses_->contains(base_name(name)) ||
           (name == kOtherLevel && uses_->contains("level"));
  }
  [[nodiscard]] const std::string& stream_name() const { return stream_name_; }
  // The size of the line and of all labels that were ever set.
  [[nodiscard]] std::size_t bytes() const { return bytes_; }
  [[nodiscard]] const std::vector<LokiLabel>& all() const { return labels_; }
  // Replaces the contents of `views` with all(), and returns them.
  std::span<const FieldView> list(std::vector<FieldView>& views) const {
    views.clear();
    for (const LokiLabel& label : labels_)
      views.push_back({.name = label.name, .value = label.value});
    return views;
  }
  // Null if there is no such label. The results of find() and get() are valid until a label
  // changes.
  [[nodiscard]] const LokiLabel* find(std::string_view name) const;
  // Empty if there is no such label.
  [[nodiscard]] std::string_view get(std::string_view name) const;
  // Adds a label, or replaces the one with this name.
  void set(std::string_view name, std::string value);
  // Sets a label that a parser found in the line, unless a stage has set it before. A parser never
  // replaces what the sender has set, which is a field or a stated level: the label then gets
  // kExtractedSuffix.
  void set_extracted(std::string_view found, std::string_view value);
  // The same for a label that the query names. It replaces the result of an earlier stage, and is
  // empty if the line has no value for it.
  void set_wanted(std::string_view label, std::optional<std::string_view> value);

  // Tells whether Lignum has parsed the line already. The format is none once a stage has replaced
  // the line, which must call forget_origin().
  [[nodiscard]] RecordOrigin origin() const { return RecordOrigin::decode(origin_); }
  void forget_origin() { origin_.clear(); }
  // Returns the member of such a line that has this label, from the part of the record that it has
  // become. `line` is the message.
  [[nodiscard]] std::optional<std::string> stored_member(std::string_view name,
                                                         std::string_view line) const;
  // Extracts the members of such a line that have not become fields.
  void restore_members(std::string_view line);
  // Removes the fields that stand for a null, of which `| json` makes no label.
  void erase_nulls();

  // Sets kErrorLabel and kErrorDetailsLabel.
  void set_error(std::string_view kind, std::string details);
  // Sets the error for a line that exceeds kMemberNameBytesMax.
  void set_member_names_error();
  void erase(std::string_view name);
  // Charges the labels, their line, and `bytes` that a stage needs in addition.
  [[nodiscard]] Result<void> reserve(std::size_t bytes) const;
  // The same for memory that lasts as long as the labels.
  [[nodiscard]] Result<void> add_bytes(std::size_t bytes) {
    bytes_ += bytes;
    return reserve(0);
  }

 private:
  // Repeated names differ only in their last suffix, so their sizes are much cheaper to compare.
  struct ShorterFirst : std::less<> {
    bool operator()(std::string_view left, std::string_view right) const {
      return left.size() != right.size() ? left.size() < right.size() : left < right;
    }
  };

  void add(std::string_view name, std::string_view value, LokiLabel::Origin origin);

  // Returns the name under which a parser sets a label.
  [[nodiscard]] std::string claim(std::string name, std::string_view value);
  void show_pushed_stream(std::span<const FieldView> fields);
  [[nodiscard]] LokiLabel& edit(const LokiLabel* label) {
    return labels_[static_cast<std::size_t>(label - labels_.data())];
  }

  void add_members(std::span<const FieldView> fields);
  // Counts one more label. Returns false if there is no memory for it.
  [[nodiscard]] bool count(std::string_view name, std::string_view value);

  // Appends a label whose name is not in use.
  void append(LokiLabel label);

  std::vector<LokiLabel> labels_;
  // The position of each label, once there are too many to search them one by one. A line of 1 MiB
  // can have 100,000 members.
  std::map<std::string, std::size_t, ShorterFirst> positions_;
  net::MemoryMeter* memory_ = &net::MemoryMeter::unlimited();
  const LabelUses* uses_ = nullptr;
  std::size_t bytes_ = 0;
  bool is_level_stated_ = false;
  std::string stream_name_;
  std::string origin_;
  TimeMs time_ = 0;
};

}  // namespace lignum::logql
