#include "net/logql/labels.h"

#include <algorithm>
#include <cstddef>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "raft/base/time.h"
#include "storage/format/level.h"
#include "storage/format/record_origin.h"
#include "storage/query/indexed_attributes.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/member_labels.h"
#include "storage/text/units.h"

namespace lignum::logql {

std::string label_name(std::string_view field) { return query::label_name(field); }

Result<void> LokiLabels::reserve(std::size_t bytes) const {
  // A stage may copy all of them.
  return memory_->scratch(2 * bytes_ + bytes);
}

bool LokiLabels::count(std::string_view name, std::string_view value) {
  bytes_ += sizeof(LokiLabel) + name.size() + value.size();
  return reserve(0).has_value();
}

LokiLabels::LokiLabels(const ReadRecord& record, net::MemoryMeter& memory, const LabelUses* uses,
                       Members members)
    : memory_(&memory),
      uses_(uses),
      bytes_(record.value.size() + record.origin.size()),
      is_level_stated_(RecordOrigin::decode(record.origin).is_level_stated),
      stream_name_(record.stream),
      origin_(record.origin),
      time_(record.event_time) {
  if (bytes_ > 0 && !reserve(0)) return;
  add("stream", record.stream, LokiLabel::Origin::kStream);
  if (record.level) add("level", level_name(*record.level), LokiLabel::Origin::kRecord);
  add("detected_level", record.level ? level_name(*record.level) : kUnknownLevel,
      LokiLabel::Origin::kRecord);
  // The last label of each repeated name. Trying all shorter suffixes again would take cubic time.
  std::map<std::string, std::size_t> repeated;
  for (const FieldView& field : record.fields) {
    const std::string name = label_name(field.name);
    const auto last = repeated.find(name);
    const std::size_t next = labels_.size();
    add(last == repeated.end() ? name : labels_[last->second].name, field.value,
        LokiLabel::Origin::kRecord);
    if (labels_.size() == next || labels_.back().name.size() == name.size()) continue;
    repeated[name] = next;
    if (query::is_indexed_attribute(field.name)) edit(find(name)).value.swap(labels_.back().value);
  }
  if (repeated.contains("stream")) show_pushed_stream(record.fields);
  if (members == Members::kAdd) add_members(record.fields);
}

void LokiLabels::show_pushed_stream(std::span<const FieldView> fields) {
  const auto pushed = std::ranges::find(fields, "stream", &FieldView::name);
  if (pushed == fields.end() || pushed->value.empty() || !count("", pushed->value)) return;
  labels_.front().value = pushed->value;
  // Grafana selects the context of a line by its indexed labels, and "stdout" alone would select
  // every container.
  for (LokiLabel& label : labels_) {
    if (label.name == "service_name" ||
        (label.value == stream_name_ && !is_level_label(label.name)))
      label.origin = LokiLabel::Origin::kStream;
  }
}

void LokiLabels::add_members(std::span<const FieldView> fields) {
  const auto is_object = [](const FieldView& field) { return field.value.starts_with('{'); };
  if (std::ranges::none_of(fields, is_object)) return;
  std::size_t name_bytes = 0;
  // Begins with the label of the field, which can be too long to copy for each member.
  std::string name;
  std::size_t outer_bytes = 0;
  const auto add_member = [&](std::string_view suffix, std::string_view value) {
    if (!query::may_continue(suffix.size())) return true;
    name.resize(outer_bytes);
    name += suffix;
    if (!may_name_member(name) || !wants(name)) return false;
    name_bytes += name.size();
    if (name_bytes > kMemberNameBytesMax) return true;
    if (find(name) != nullptr) return false;
    if (!count(name, value)) return true;
    append({.name = name, .value = std::string(value)});
    return false;
  };
  for (const FieldView& field : fields) {
    if (!is_object(field)) continue;
    name = label_name(field.name);
    outer_bytes = name.size();
    query::any_member_label(field.value, add_member);
    if (name_bytes > kMemberNameBytesMax) return set_member_names_error();
  }
}

void LokiLabels::append(LokiLabel label) {
  constexpr std::size_t kUnindexedMax = 128;
  constexpr std::size_t kMapNodeBytes = 80;
  labels_.push_back(std::move(label));
  if (positions_.empty() && labels_.size() <= kUnindexedMax) return;
  for (std::size_t i = positions_.size(); i < labels_.size(); ++i) {
    positions_.emplace(labels_[i].name, i);
    bytes_ += kMapNodeBytes + labels_[i].name.size();
  }
  // The meter remembers a refusal.
  static_cast<void>(reserve(0));
}

const LokiLabel* LokiLabels::find(std::string_view name) const {
  if (!positions_.empty()) {
    const auto position = positions_.find(name);
    return position == positions_.end() ? nullptr : &labels_[position->second];
  }
  const auto found = std::ranges::find(labels_, name, &LokiLabel::name);
  return found == labels_.end() ? nullptr : &*found;
}

void LokiLabels::add(std::string_view name, std::string_view value, LokiLabel::Origin origin) {
  if (!wants(name)) return;
  std::string free(name);
  for (; find(free) != nullptr; free += kExtractedSuffix) {
    if (!query::may_continue(free.size())) return;
  }
  if (!count(free, value)) return;
  append({.name = std::move(free), .value = std::string(value), .origin = origin});
}

std::string_view LokiLabels::get(std::string_view name) const {
  const LokiLabel* const label = find(name);
  return label == nullptr ? std::string_view() : std::string_view(label->value);
}

void LokiLabels::set(std::string_view name, std::string value) {
  if (!wants(name) || !count(name, value)) return;
  const LokiLabel* const found = find(name);
  if (found == nullptr) {
    return append({.name = std::string(name),
                   .value = std::move(value),
                   .origin = LokiLabel::Origin::kParsed});
  }
  LokiLabel& label = edit(found);
  label.value = std::move(value);
  label.origin = LokiLabel::Origin::kParsed;
}

std::string LokiLabels::claim(std::string name, std::string_view value) {
  if (name == "stream" && !value.empty() && find("stream_extracted") == nullptr) {
    const LokiLabel* const shown = find(name);
    if (shown != nullptr && shown->origin == LokiLabel::Origin::kStream && count("", value))
      edit(shown).value = value;
  }
  if (name == "level" && is_level_stated_) {
    // What the sender has stated is in this field if it is not the name of a level.
    if (find(name) == nullptr) add(name, get(kOtherLevel), LokiLabel::Origin::kRecord);
  } else if (is_level_label(name)) {
    return name;
  }
  for (const LokiLabel* known = find(name);
       known != nullptr && known->origin != LokiLabel::Origin::kParsed; known = find(name)) {
    if (!query::may_continue(name.size() + origin_.size())) break;
    // A member does not collide with the field that it has become.
    if (known->value == value && name != "stream" && name != "level" && origin().format != '-')
      break;
    name += kExtractedSuffix;
  }
  return name;
}

void LokiLabels::set_extracted(std::string_view found, std::string_view value) {
  if (!wants(found)) return;
  const std::string name = claim(std::string(found), value);
  const LokiLabel* const known = find(name);
  if (known == nullptr || known->origin != LokiLabel::Origin::kParsed)
    set(name, std::string(value));
}

void LokiLabels::set_wanted(std::string_view label, std::optional<std::string_view> value) {
  // In `json user="user.id"`, the field of that name is the member itself.
  if (origin().format == RecordOrigin::kJson && get(label).starts_with('{')) erase(label);
  if (!value && find(label) != nullptr) return;
  const std::string name = claim(std::string(label), value.value_or(""));
  if (value || name == label) set(name, std::string(value.value_or("")));
}

std::optional<std::string> LokiLabels::stored_member(std::string_view name,
                                                     std::string_view line) const {
  if (!query::may_continue(origin_.size() + line.size())) return std::nullopt;
  const RecordOrigin from = origin();
  const auto is = [name](std::string_view member) {
    return !member.empty() && label_name(member) == name;
  };
  if (is(from.message)) return std::string(line);
  if (is(from.level)) return std::string(from.level_text);
  if (is(from.time) && has_rfc3339(time_))
    return rfc3339(WallTime(time_ * kMillisecond), Zone::kUtc);
  // If the name was in use, the member has the suffix.
  const LokiLabel* field = find(std::string(name).append(kExtractedSuffix));
  if (field == nullptr && name != "stream" && !is_level_label(name)) field = find(name);
  if (name == "level" && !is_level_stated_) field = find(kOtherLevel);
  return field == nullptr ? std::nullopt : std::optional(field->value);
}

void LokiLabels::restore_members(std::string_view line) {
  const RecordOrigin from = origin();
  for (const std::string_view member : {from.message, from.time, from.level, kLevelHeader}) {
    const std::string name = label_name(member);
    if (member.empty() || !wants(name)) continue;
    if (const auto value = stored_member(name, line)) set_extracted(name, *value);
  }
}

void LokiLabels::erase_nulls() {
  for (std::size_t i = labels_.size(); i-- > 0;) {
    if (labels_[i].origin == LokiLabel::Origin::kRecord && labels_[i].value == "null")
      erase(labels_[i].name);
  }
}

void LokiLabels::set_error(std::string_view kind, std::string details) {
  set(kErrorLabel, std::string(kind));
  set(kErrorDetailsLabel, std::move(details));
}

void LokiLabels::set_member_names_error() {
  set_error("JSONParserErr", "the names of the labels from nested JSON exceed 4 MiB");
}

void LokiLabels::erase(std::string_view name) {
  if (name == "level") is_level_stated_ = false;
  const LokiLabel* const found = find(name);
  if (found == nullptr) return;
  const auto erased = labels_.begin() + (found - labels_.data());
  if (!positions_.empty()) {
    const std::span<const LokiLabel> later(erased + 1, labels_.end());
    if (!query::may_continue(later.size_bytes())) return;
    positions_.erase(erased->name);
    for (const LokiLabel& label : later) --positions_.at(label.name);
  }
  labels_.erase(erased);
}

}  // namespace lignum::logql
