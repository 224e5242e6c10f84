#include "server/logql/labels.h"

#include <algorithm>
#include <cstddef>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "net/wire/memory_meter.h"
#include "raft/base/error.h"
#include "storage/format/level.h"
#include "storage/query/loki_field_names.h"
#include "storage/query/match_cancellation.h"
#include "storage/query/member_labels.h"

namespace lignum::server::logql {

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
    : memory_(&memory), uses_(uses), bytes_(record.value.size()) {
  if (bytes_ > 0 && !reserve(0)) return;
  add("stream", record.stream, LokiLabel::Origin::kStream);
  if (record.level) add("level", level_name(*record.level), LokiLabel::Origin::kRecord);
  add("detected_level", record.level ? level_name(*record.level) : kUnknownLevel,
      LokiLabel::Origin::kRecord);
  for (const FieldView& field : record.fields) {
    add(label_name(field.name), field.value, LokiLabel::Origin::kRecord);
  }
  if (members == Members::kAdd) add_members(record.fields);
}

void LokiLabels::add_members(std::span<const FieldView> fields) {
  const auto is_object = [](const FieldView& field) { return field.value.starts_with('{'); };
  if (std::ranges::none_of(fields, is_object)) return;
  // An object may have far more members than find() could compare with each other.
  std::set<std::string> taken;
  for (const LokiLabel& label : labels_) taken.insert(label.name);
  for (const FieldView& field : fields) {
    if (!is_object(field)) continue;
    const std::string outer = label_name(field.name);
    query::any_member_label(field.value, [&](std::string_view suffix, std::string_view value) {
      std::string name = outer + std::string(suffix);
      if (!query::may_continue(name.size())) return true;
      if (!may_name_member(name) || !wants(name) || !taken.insert(name).second) return false;
      if (!count(name, value)) return true;
      labels_.push_back({.name = std::move(name), .value = std::string(value)});
      return false;
    });
  }
}

const LokiLabel* LokiLabels::find(std::string_view name) const {
  const auto found = std::ranges::find(labels_, name, &LokiLabel::name);
  return found == labels_.end() ? nullptr : &*found;
}

void LokiLabels::add(std::string_view name, std::string_view value, LokiLabel::Origin origin) {
  if (!wants(name)) return;
  std::string free(name);
  while (find(free) != nullptr) free += kExtractedSuffix;
  if (!count(free, value)) return;
  labels_.push_back({.name = std::move(free), .value = std::string(value), .origin = origin});
}

std::string_view LokiLabels::get(std::string_view name) const {
  const LokiLabel* const label = find(name);
  return label == nullptr ? std::string_view() : std::string_view(label->value);
}

void LokiLabels::set(std::string_view name, std::string value) {
  if (!wants(name) || !count(name, value)) return;
  const auto found = std::ranges::find(labels_, name, &LokiLabel::name);
  LokiLabel& label =
      found != labels_.end() ? *found : labels_.emplace_back(LokiLabel{.name = std::string(name)});
  label.value = std::move(value);
  label.origin = LokiLabel::Origin::kParsed;
}

std::string LokiLabels::extracted_name(std::string name) const {
  // The level was often found in the same line, and is written differently there.
  if (is_level_label(name)) return name;
  for (const LokiLabel* known = find(name);
       known != nullptr && known->origin != LokiLabel::Origin::kParsed; known = find(name)) {
    name += kExtractedSuffix;
  }
  return name;
}

void LokiLabels::set_extracted(std::string_view found, std::string_view value) {
  if (!wants(found)) return;
  const std::string name = extracted_name(std::string(found));
  const LokiLabel* const known = find(name);
  if (known == nullptr || known->origin != LokiLabel::Origin::kParsed)
    set(name, std::string(value));
}

void LokiLabels::set_error(std::string_view kind, std::string details) {
  set(kErrorLabel, std::string(kind));
  set(kErrorDetailsLabel, std::move(details));
}

void LokiLabels::erase(std::string_view name) {
  std::erase_if(labels_, [name](const LokiLabel& label) { return label.name == name; });
}

}  // namespace lignum::server::logql
