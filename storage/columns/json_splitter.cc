#include "storage/columns/json_splitter.h"

#include <charconv>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "storage/columns/value_splitter.h"
#include "storage/text/encoding.h"

namespace lignum::columns {

struct JsonSplitter::Description {
  // The path of the member that is being parsed.
  std::string path;
  // Includes the paths of objects.
  std::set<std::string> paths;
  std::vector<JsonMember> members;
};

bool JsonSplitter::split(std::string_view message) {
  text_ = message;
  at_ = 0;
  copied_ = 0;
  skeleton_.clear();
  values_.clear();
  if (peek() != '{' || !object(1, Mode::kSplit)) return false;
  skip_space();
  skeleton_ += text_.substr(copied_);
  return at_ == text_.size() && !values_.empty();
}

std::optional<std::vector<JsonMember>> JsonSplitter::describe(std::string_view message) {
  Description description;
  description_ = &description;
  const bool accepted = split(message);
  description_ = nullptr;
  if (!accepted) return std::nullopt;
  return std::move(description.members);
}

bool JsonSplitter::object(std::size_t depth, Mode mode) {
  if (depth > kJsonNestingMax) return false;
  take('{');
  skip_space();
  if (take('}')) return true;
  do {
    skip_space();
    if (!member(depth, mode)) return false;
    skip_space();
  } while (take(','));
  return take('}');
}

bool JsonSplitter::member(std::size_t depth, Mode mode) {
  const std::size_t begin = at_ + 1;
  if (!string()) return false;
  const std::string_view name = text_.substr(begin, at_ - 1 - begin);
  skip_space();
  if (!take(':')) return false;
  skip_space();
  if (mode == Mode::kSkip) return any_value(depth);
  if (description_ == nullptr) return member_value(depth);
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
  const char first = peek();
  if (first == '{' && strip_left(text_.substr(at_ + 1)).starts_with('"')) {
    return object(depth + 1, Mode::kSplit);
  }
  const std::size_t quote = first == '"' ? 1 : 0;
  const std::size_t begin = at_ + quote;
  if (values_.size() == kJsonMembersMax || !any_value(depth)) return false;
  JsonMember::Type type = JsonMember::Type::kLiteral;
  if (first == '"') type = JsonMember::Type::kString;
  if (first == '[' || first == '{') type = JsonMember::Type::kComposite;
  skeleton_ += text_.substr(copied_, begin - copied_);
  skeleton_ += kSkeletonPlaceholder;
  skeleton_ += static_cast<char>(type);
  copied_ = at_ - quote;
  values_.push_back(text_.substr(begin, copied_ - begin));
  if (description_ != nullptr) {
    description_->members.push_back({.type = type, .path = description_->path});
  }
  return true;
}

bool JsonSplitter::any_value(std::size_t depth) {
  switch (peek()) {
    case '"':
      return string();
    case '{':
      return object(depth + 1, Mode::kSkip);
    case '[':
      return array(depth + 1);
    case 't':
      return take("true");
    case 'f':
      return take("false");
    case 'n':
      return take("null");
    default:
      return number();
  }
}

bool JsonSplitter::array(std::size_t depth) {
  if (depth > kJsonNestingMax) return false;
  take('[');
  skip_space();
  if (take(']')) return true;
  do {
    skip_space();
    if (!any_value(depth)) return false;
    skip_space();
  } while (take(','));
  return take(']');
}

bool JsonSplitter::string() {
  if (!take('"')) return false;
  while (at_ < text_.size()) {
    const char c = text_[at_++];
    if (c == '"') return true;
    if (static_cast<unsigned char>(c) < ' ' || (c == '\\' && !escape())) return false;
  }
  return false;
}

bool JsonSplitter::escape() {
  if (!take('u')) return std::string_view("\"\\/bfnrt").contains(peek()) && take(peek());
  const std::optional<std::uint16_t> first = code_unit();
  if (!first) return false;
  if (*first < 0xD800 || *first > 0xDFFF) return true;
  // The matcher's parser rejects unpaired surrogates.
  if (*first > 0xDBFF || !take("\\u")) return false;
  const std::uint16_t second = code_unit().value_or(0);
  return second >= 0xDC00 && second <= 0xDFFF;
}

std::optional<std::uint16_t> JsonSplitter::code_unit() {
  constexpr std::size_t kDigits = 4;
  const std::string_view digits = text_.substr(at_, kDigits);
  const char* const end = digits.data() + digits.size();
  std::uint16_t unit = 0;
  if (digits.size() < kDigits ||
      std::from_chars(std::to_address(digits.begin()), end, unit, 16).ptr != end) {
    return std::nullopt;
  }
  at_ += kDigits;
  return unit;
}

bool JsonSplitter::number() {
  // Parsers disagree about numbers that overflow a double.
  constexpr std::size_t kExponentDigitsMax = 2;
  take('-');
  if (!take('0') && take_digits() == 0) return false;
  if (take('.') && take_digits() == 0) return false;
  if (!take('e') && !take('E')) return true;
  if (!take('+')) take('-');
  const std::size_t digits = take_digits();
  return digits != 0 && digits <= kExponentDigitsMax;
}

bool JsonSplitter::take(char c) {
  if (at_ == text_.size() || text_[at_] != c) return false;
  ++at_;
  return true;
}

bool JsonSplitter::take(std::string_view token) {
  if (!text_.substr(at_).starts_with(token)) return false;
  at_ += token.size();
  return true;
}

std::size_t JsonSplitter::take_digits() {
  const std::size_t begin = at_;
  while (is_digit(peek())) ++at_;
  return at_ - begin;
}

void JsonSplitter::skip_space() {
  for (char c = peek(); c == ' ' || c == '\t' || c == '\n' || c == '\r'; c = peek()) ++at_;
}

}  // namespace lignum::columns
