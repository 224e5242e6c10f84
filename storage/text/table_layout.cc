#include "storage/text/table_layout.h"

#include <algorithm>
#include <cstddef>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "storage/text/utf8.h"

namespace lignum {

namespace {

std::size_t characters_in(std::string_view text) {
  return static_cast<std::size_t>(std::ranges::count_if(
      text, [](char c) { return (static_cast<unsigned char>(c) & 0xC0U) != 0x80U; }));
}

}  // namespace

std::string TableLayout::format(std::span<const std::vector<std::string>> rows) {
  for (const auto& cells : rows) {
    for (std::size_t i = 0; i < std::min(widths_.size(), cells.size()); ++i) {
      widths_[i] = std::max(widths_[i], characters_in(cells[i]));
    }
  }
  std::string text;
  for (const auto& cells : rows) {
    std::string line;
    for (std::size_t i = 0; i < cells.size(); ++i) {
      const bool is_padded = i < widths_.size();
      const std::string space(is_padded ? widths_[i] - characters_in(cells[i]) : 0, ' ');
      const bool is_right = is_padded && columns_[i] == Alignment::kRight;
      line += (is_right ? space + cells[i] : cells[i] + space) + "  ";
    }
    text += line.substr(0, line.find_last_not_of(' ') + 1) + "\n";
  }
  return text;
}

std::string shortened_cell(std::string text) {
  constexpr std::size_t kCellBytesMax = 60;
  if (text.size() <= kCellBytesMax) return text;
  return text.substr(0, utf8_boundary(text, kCellBytesMax)) + "...";
}

}  // namespace lignum
