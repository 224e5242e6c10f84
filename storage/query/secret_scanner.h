#pragma once

// Finds every value in a text that a search could read, and asks a Mask (mask.h) which parts of it
// are secret. It decodes colors, escapes and line formats with the functions that searches use.
//
// A search may parse the result of a parser again, so the scanner descends into every string:
//
//     INFO sent {"log":"{\"user\":{\"pin\":7}}"} token="a b"
//                ───── log                       ───── token
//                          ──── log.user
//                                    ─── log.user.pin
//
// Unlike a parser, it never rejects a text. Where JSON ends or is malformed, every ':' and '=' may
// follow a name, regardless of the quotes before it. The time is linear in the size of the text.

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace lignum::query {

inline constexpr std::string_view kMaskedText = "***";

// The bytes [begin, end) of a text, as it is written, that have to be replaced.
struct Secret {
  std::size_t begin = 0;
  std::size_t end = 0;
  // The part of the text that identifies the secret, such as its name and its value.
  std::size_t match_begin = 0;
  std::size_t match_end = 0;
  // Has quotes and escapes where the surrounding JSON requires them.
  std::string replacement = std::string(kMaskedText);
  // The search has given up, so this covers the rest of a value.
  bool is_rest = false;
  // The number of JSON strings within which it was found.
  std::uint32_t string_depth = 0;
};

// A value with its name. The views are valid during the call that receives it.
struct NamedValue {
  enum class Kind : std::uint8_t {
    kDelimited,  // a field, or a value whose quotes or brackets show where it ends
    kToken,      // id=7, where the value may run into the text after it
    kProse,      // "no route to host: db1", which is a pair only for the text fallback
  };
  // The names of the enclosing members and that of the value, with dots between them.
  std::string_view path;
  // The last of these names.
  std::string_view name;
  // Decoded. Only the start of a long value is shown, unless it is a field or a JSON string.
  std::string_view value = {};
  Kind kind = Kind::kDelimited;
  // How the member of a JSON object is written.
  std::string_view colon = ":";
  std::string_view quote = "\"";
};

// Decides what is secret. The first two methods append positions within their text or value.
class SecretSelector {
 public:
  virtual ~SecretSelector() = default;

  virtual void select_in_text(std::string_view text, std::vector<Secret>& found) const = 0;
  virtual void select_by_name(const NamedValue& named, std::vector<Secret>& found) const = 0;
  // Receives an estimate of the scanner's memory. If it returns false, the scanner stops.
  [[nodiscard]] virtual bool may_use(std::size_t bytes) const = 0;
};

// Returns the secrets in no particular order. `field` names the whole text, or is empty. If all of
// the text is JSON, select_in_text() sees only its scalars and names, so that it stays valid.
[[nodiscard]] std::vector<Secret> find_secrets(const SecretSelector& selector,
                                               std::string_view field, std::string_view text);

// Returns `text` with the replacements. Secrets that overlap or touch share one.
[[nodiscard]] std::string without_secrets(std::string_view text, std::vector<Secret> secrets);

}  // namespace lignum::query
