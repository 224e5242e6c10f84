#pragma once

// Decides whether the lifecycle rules of a bucket endanger the objects of a backup. It knows the
// forms in which Amazon S3 and Google Cloud Storage write rules, and trusts no other.

#include <boost/property_tree/ptree_fwd.hpp>
#include <string>
#include <string_view>
#include <vector>

namespace lignum::storage {

// Objects of these storage classes have to be retrieved before they can be read.
[[nodiscard]] bool is_archive_class(std::string_view name);

struct HarmfulRule {
  // "'ID'", or else the rule's position, counted from 1.
  std::string name;
  // What it does, such as "deletes objects by age".
  std::string harm;
};

// Returns the rules of a LifecycleConfiguration element that may delete or archive current objects
// whose keys begin with `prefix`. That includes every rule that is not understood.
[[nodiscard]] std::vector<HarmfulRule> harmful_rules(
    const boost::property_tree::ptree& configuration, std::string_view prefix);

}  // namespace lignum::storage
