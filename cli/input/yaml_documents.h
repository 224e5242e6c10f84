#pragma once

// Parses YAML, and rejects two mistakes that yaml-cpp overlooks.

#include <yaml-cpp/yaml.h>

#include <string>
#include <vector>

namespace lignum::cli {

// Like YAML::LoadAll(), and throws YAML::Exception as it does, but also for a quote that is never
// closed and for a comma outside brackets.
[[nodiscard]] std::vector<YAML::Node> load_yaml_documents(const std::string& text);

}  // namespace lignum::cli
