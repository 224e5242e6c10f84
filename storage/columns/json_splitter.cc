#include "storage/columns/json_splitter.h"

#include <cstddef>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "storage/text/encoding.h"
#include "storage/text/json_scanner.h"
#include "storage/text/short_bytes.h"

namespace lignum::columns {

struct JsonSplitter::Description {
  // The path of the member that is being parsed.
  std::string path;
  // Includes the paths of objects.
  std::set<std::string> paths;
  std::vector<JsonMember> members;
};

bool JsonSplitter::split(std::string_view message) {
  // Each value leaves two bytes in the skeleton.
  const std::size_t bytes_max = message.size() + 2 * kJsonMembersMax;
  if (skeleton_.size() < bytes_max) skeleton_.resize(bytes_max);
  in_ = JsonScanner(message);
  copied_ = in_.position();
  skeleton_bytes_ = 0;
  values_.clear();
  if (!object(0)) return false;
  in_.skip_space();
  copy_until(in_.position());
  return in_.rest().empty() && !values_.empty();
}

void JsonSplitter::copy_until(const char* end) {
  const std::string_view text(copied_, end);
  copy_short(text, &skeleton_[skeleton_bytes_]);
  skeleton_bytes_ += text.size();
}

std::optional<std::vector<JsonMember>> JsonSplitter::describe(std::string_view message) {
  Description description;
  description_ = &description;
  const bool accepted = split(message);
  description_ = nullptr;
  if (!accepted) return std::nullopt;
  return std::move(description.members);
}

bool JsonSplitter::object(std::size_t depth) {
  return in_.object(depth, [this, depth](std::string_view name) {
    return description_ == nullptr ? member_value(depth + 1) : describe_member(name, depth + 1);
  });
}

bool JsonSplitter::describe_member(std::string_view name, std::size_t depth) {
  std::string& path = description_->path;
  const std::size_t outer = path.size();
  if (outer != 0) path += '.';
  path += name;
  if (name.empty() || name.contains('\\') || path.size() > kJsonPathBytesMax ||
      !description_->paths.insert(path).second || !member_value(depth)) {
    return false;
  }
  path.resize(outer);
  return true;
}

bool JsonSplitter::member_value(std::size_t depth) {
  const char first = in_.peek();
  if (first == '{' && strip_left(in_.rest().substr(1)).starts_with('"')) {
    return object(depth);
  }
  const std::size_t quote = first == '"' ? 1 : 0;
  const char* const begin = in_.position() + quote;
  if (values_.size() == kJsonMembersMax || !in_.value(depth)) return false;
  JsonMember::Type type = JsonMember::Type::kLiteral;
  if (first == '"') type = JsonMember::Type::kString;
  if (first == '[' || first == '{') type = JsonMember::Type::kComposite;
  copy_until(begin);
  skeleton_[skeleton_bytes_++] = kSkeletonPlaceholder;
  skeleton_[skeleton_bytes_++] = static_cast<char>(type);
  copied_ = in_.position() - quote;
  values_.emplace_back(begin, copied_);
  if (description_ != nullptr) {
    description_->members.push_back({.type = type, .path = description_->path});
  }
  return true;
}

}  // namespace lignum::columns
