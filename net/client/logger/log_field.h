#pragma once

// The fields of a call to Logger (logger.h): names with text, numeric or boolean values.
//
//     log.info("order paid", {{"order", id}, {"amount", 42.5}, {"express", true}});
//
// Nothing is copied: text must stay valid until the logging call returns. Temporaries in the call's
// arguments do.

#include <concepts>
#include <cstdint>
#include <initializer_list>
#include <span>
#include <string_view>
#include <type_traits>
#include <variant>
#include <vector>

namespace lignum {

// Text, a number, a boolean or a character.
class LogValue {
 public:
  using Held = std::variant<std::string_view, std::int64_t, std::uint64_t, double, bool, char>;

  // NOLINTBEGIN(google-explicit-constructor): values are written as they are.
  template <std::integral T>
  constexpr LogValue(T value) : held_(widest(value)) {}
  template <std::floating_point T>
  constexpr LogValue(T value) : held_(static_cast<double>(value)) {}
  template <class T>
    requires std::convertible_to<const T&, std::string_view>
  constexpr LogValue(const T& text) : held_(text_of(text)) {}
  // NOLINTEND(google-explicit-constructor)

  [[nodiscard]] constexpr const Held& held() const { return held_; }

 private:
  template <class T>
  static constexpr auto widest(T value) {
    if constexpr (std::same_as<T, bool> || std::same_as<T, char>) {
      return value;
    } else if constexpr (std::signed_integral<T>) {
      return static_cast<std::int64_t>(value);
    } else {
      return static_cast<std::uint64_t>(value);
    }
  }
  // A null pointer is logged as "(null)".
  template <class T>
  static constexpr std::string_view text_of(const T& text) {
    if constexpr (std::is_pointer_v<T>) {
      if (text == nullptr) return "(null)";
    }
    return text;
  }

  Held held_;
};

struct LogField {
  std::string_view name;
  LogValue value;
};

// The fields of one call. A non-owning parameter type; do not store it.
class LogFields {
 public:
  constexpr LogFields() = default;
  // NOLINTBEGIN(google-explicit-constructor)
  constexpr LogFields(std::initializer_list<LogField> fields)
      : LogFields(std::span(fields.begin(), fields.size())) {}
  constexpr LogFields(std::span<const LogField> fields) : fields_(fields) {}
  LogFields(const std::vector<LogField>& fields) : fields_(fields) {}
  // NOLINTEND(google-explicit-constructor)

  [[nodiscard]] constexpr std::span<const LogField> all() const { return fields_; }

 private:
  std::span<const LogField> fields_;
};

}  // namespace lignum
