#include "server/http/formats/loki_labels.h"

#include <algorithm>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/client/client.h"
#include "server/http/formats/logql_filter.h"
#include "storage/format/level.h"

namespace lignum::server::http {

namespace {

constexpr std::string_view kTaken = "_extracted";

}  // namespace

std::string label_name(std::string_view field) {
  std::string name;
  for (const char c : field) {
    const bool digit = c >= '0' && c <= '9';
    const bool letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_';
    if (digit && name.empty()) name += '_';
    name += digit || letter ? c : '_';
  }
  return name.empty() ? "_" : name;
}

LokiLabels::LokiLabels(const ReadRecord& record) {
  add("stream", record.stream, LokiLabel::Origin::kStream);
  if (record.level) add("level", level_name(*record.level), LokiLabel::Origin::kRecord);
  add("detected_level", record.level ? level_name(*record.level) : kUnknownLevel,
      LokiLabel::Origin::kRecord);
  for (const FieldView& field : record.fields) {
    add(label_name(field.name), field.value, LokiLabel::Origin::kRecord);
  }
}

LokiLabel* LokiLabels::find(std::string_view name) {
  const auto found = std::ranges::find(labels_, name, &LokiLabel::name);
  return found == labels_.end() ? nullptr : &*found;
}

void LokiLabels::add(std::string_view name, std::string_view value, LokiLabel::Origin origin) {
  std::string free(name);
  while (find(free) != nullptr) free += kTaken;
  labels_.push_back({.name = std::move(free), .value = std::string(value), .origin = origin});
}

std::string_view LokiLabels::get(std::string_view name) const {
  const auto found = std::ranges::find(labels_, name, &LokiLabel::name);
  return found == labels_.end() ? std::string_view() : std::string_view(found->value);
}

void LokiLabels::set(std::string_view name, std::string value) {
  put(name, std::move(value),
      [](const LokiLabel& label) { return label.origin == LokiLabel::Origin::kStream; });
}

void LokiLabels::set_found(std::string_view name, std::string value) {
  put(name, std::move(value), [](const LokiLabel& label) {
    // The level was often found in the same line, and is written differently there.
    const bool is_level = label.name == "level" || label.name == "detected_level";
    return label.origin != LokiLabel::Origin::kParsed && !is_level;
  });
}

void LokiLabels::put(std::string_view name, std::string value,
                     bool (*stays)(const LokiLabel& label)) {
  std::string free(name);
  LokiLabel* known = find(free);
  while (known != nullptr && stays(*known)) {
    free += kTaken;
    known = find(free);
  }
  if (known == nullptr) known = &labels_.emplace_back(LokiLabel{.name = std::move(free)});
  known->value = std::move(value);
  known->origin = LokiLabel::Origin::kParsed;
}

void LokiLabels::erase(std::string_view name) {
  std::erase_if(labels_, [name](const LokiLabel& label) { return label.name == name; });
}

}  // namespace lignum::server::http
