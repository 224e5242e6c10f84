#pragma once

// Special field names with which a query sees a record as Grafana Loki does: a line, and labels
// that are separate from it. The Loki API (server/http/loki) translates LogQL into queries with
// these names, so that the nodes select and count exactly what Loki would.

#include <string>
#include <string_view>

namespace lignum::query {

// Refers only to the record's whole value, unlike `msg` (matching.h).
inline constexpr std::string_view kLineName = "_line";
// _label.NAME is the first field of the record whose label_name() is NAME, except as in
// indexed_attributes.h. Without one, it is the first member of a field with that label
// (member_labels.h). It never stands for a part of the message.
inline constexpr std::string_view kLabelPrefix = "_label.";

// Returns the name of a field as Loki writes it: k8s.pod.name is k8s_pod_name. Each character other
// than an ASCII letter or digit becomes '_', and a leading digit gets a '_' before it.
[[nodiscard]] inline std::string label_name(std::string_view field) {
  std::string name;
  for (const char c : field) {
    const bool continues_character = (static_cast<unsigned char>(c) & 0xC0U) == 0x80U;
    if (continues_character) continue;
    const bool digit = c >= '0' && c <= '9';
    const bool letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
    if (digit && name.empty()) name += '_';
    name += digit || letter ? c : '_';
  }
  return name.empty() ? "_" : name;
}

// True for the names of a record's message, which in a JSON line is one member.
[[nodiscard]] inline bool is_msg(std::string_view name) {
  return name == "msg" || name == "message";
}

// True for kLineName and the names with kLabelPrefix.
[[nodiscard]] inline bool is_loki_name(std::string_view name) {
  return name == kLineName || name.starts_with(kLabelPrefix);
}

}  // namespace lignum::query
