#include "server/http/request.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <charconv>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <initializer_list>
#include <optional>
#include <ranges>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "storage/format/compression.h"
#include "storage/text/encoding.h"

namespace lignum::server::http {

namespace {

Result<std::string> unescape(std::string_view text, bool plus_is_space) {
  std::string out;
  out.reserve(text.size());
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (text[i] == '+' && plus_is_space) {
      out += ' ';
    } else if (text[i] != '%') {
      out += text[i];
    } else {
      constexpr int kHex = 16;
      unsigned value = 0;
      const std::string_view digits = text.substr(i + 1, 2);
      const char* const last = digits.data() + digits.size();
      // NOLINTNEXTLINE(bugprone-suspicious-stringview-data-usage): the end is passed too.
      const auto [end, error] = std::from_chars(digits.data(), last, value, kHex);
      if (digits.size() < 2 || error != std::errc{} || end != last) {
        return fail(
            Errc::kInvalidArgument,
            fmt::format("invalid escape '%{}' in the URL; write %25 for a percent sign", digits));
      }
      out += static_cast<char>(value);
      i += 2;
    }
  }
  return out;
}

// Header tokens are case-insensitive, and may be surrounded by white space.
std::string normalized_token(std::string_view text) { return ascii_lowercase(strip(text, " \t")); }

Result<std::vector<std::byte>> decode_content(const std::string& coding, std::string_view body,
                                              std::size_t bytes_max, const MemoryCheck& check) {
  const auto bytes = std::as_bytes(std::span(body));
  // "zlib" is the name that the OpenTelemetry Collector uses.
  if (coding == "deflate" || coding == "zlib") return decompress_deflate(bytes, bytes_max, check);
  const auto codec = coding == "x-gzip" ? Codec::kGzip : codec_from_name(coding);
  if (codec) return decompress_concatenated(*codec, bytes, bytes_max, check);
  return fail(
      Errc::kUnsupportedMedia,
      fmt::format("Content-Encoding '{}' is unknown; use gzip, zstd, deflate, snappy or lz4",
                  coding));
}

}  // namespace

std::string Request::media_type() const {
  const std::string_view type = header("content-type");
  return normalized_token(type.substr(0, type.find_first_of("; ")));
}

std::vector<std::string> Request::codings(std::string_view name) const {
  std::vector<std::string> found;
  for (const auto& [key, value] : headers) {
    if (key != name) continue;
    for (const auto part : value | std::views::split(',')) {
      std::string coding = normalized_token(std::string_view(part));
      if (coding.empty() || coding == "identity" || coding == "chunked") continue;
      found.push_back(std::move(coding));
    }
  }
  return found;
}

std::string_view Request::header(std::string_view name) const {
  const auto found = std::ranges::find(headers, name, &std::pair<std::string, std::string>::first);
  return found == headers.end() ? std::string_view() : std::string_view(found->second);
}

std::optional<std::string> Request::parameter(std::string_view name) const {
  std::optional<std::string> value;
  for (const auto& [key, text] : parameters) {
    if (key == name) value = text;
  }
  return value;
}

Result<bool> Request::flag(std::string_view name, bool otherwise) const {
  const auto text = parameter(name);
  if (!text) return otherwise;
  if (text->empty() || *text == "true" || *text == "1") return true;
  if (*text == "false" || *text == "0") return false;
  return fail(Errc::kInvalidArgument,
              fmt::format("{}: '{}' is neither true nor false", name, *text));
}

Result<std::optional<std::uint64_t>> Request::number(std::string_view name) const {
  const auto text = parameter(name);
  if (!text) return std::nullopt;
  std::uint64_t value = 0;
  const char* const last = text->data() + text->size();
  const auto [end, error] = std::from_chars(text->data(), last, value);
  if (error != std::errc{} || end != last) {
    return fail(Errc::kInvalidArgument,
                fmt::format("{}: '{}' is not a non-negative integer", name, *text));
  }
  return value;
}

Result<void> Request::check_parameters(std::initializer_list<std::string_view> known) const {
  for (const auto& [name, value] : parameters) {
    if (std::ranges::find(known, name) != known.end()) continue;
    return fail(Errc::kInvalidArgument,
                fmt::format("unknown parameter '{}'; {}{}", name,
                            known.size() == 0 ? "remove it" : "use ", fmt::join(known, ", ")));
  }
  return {};
}

Result<void> set_target(Request& request, std::string_view target) {
  const std::size_t question = target.find('?');
  std::string_view path = target.substr(0, question);
  request.path.clear();
  while (!path.empty()) {
    path.remove_prefix(1);
    const std::string_view segment = path.substr(0, path.find('/'));
    TRY_ASSIGN(text, unescape(segment, false));
    request.path.push_back(std::move(text));
    path.remove_prefix(segment.size());
  }
  request.parameters.clear();
  if (question == std::string_view::npos) return {};
  std::string_view query = target.substr(question + 1);
  while (!query.empty()) {
    const std::string_view pair = query.substr(0, query.find('&'));
    query.remove_prefix(std::min(query.size(), pair.size() + 1));
    if (pair.empty()) continue;
    const std::size_t equals = pair.find('=');
    TRY_ASSIGN(name, unescape(pair.substr(0, equals), true));
    TRY_ASSIGN(value, equals == std::string_view::npos ? Result<std::string>()
                                                       : unescape(pair.substr(equals + 1), true));
    request.parameters.emplace_back(std::move(name), std::move(value));
  }
  return {};
}

Result<std::string_view> Content::decode(const Request& request, std::size_t bytes_max) {
  if (const auto transfer = request.codings("transfer-encoding"); !transfer.empty()) {
    return fail(Errc::kUnsupportedMedia,
                fmt::format("Transfer-Encoding '{}' is not supported; use Content-Encoding",
                            transfer.front()));
  }
  const std::vector<std::string> codings = request.codings("content-encoding");
  if (codings.empty() && request.body.size() > bytes_max) {
    return fail(Errc::kTooLarge, fmt::format("the body is larger than {} bytes", bytes_max));
  }
  if (codings.empty()) return request.body;
  if (codings.size() > 1) {
    return fail(Errc::kUnsupportedMedia,
                fmt::format("Content-Encoding '{}' is not supported; compress the body only once",
                            fmt::join(codings, ", ")));
  }
  auto bytes = decode_content(codings.front(), request.body, bytes_max,
                              [this](std::size_t size) { return charge_.set(size); });
  TRY(charge_.meter().check());
  if (!bytes && bytes.error().code() == Errc::kUnsupportedMedia)
    return std::unexpected(bytes.error());
  if (!bytes && bytes.error().code() == Errc::kTooLarge) {
    return fail(Errc::kTooLarge,
                fmt::format("the body is larger than {} bytes after decompression", bytes_max));
  }
  if (!bytes) {
    return fail(Errc::kInvalidArgument,
                fmt::format("the body cannot be decompressed: {}", bytes.error().message()));
  }
  bytes_ = *std::move(bytes);
  TRY(charge_.set(bytes_.capacity()));
  return std::string_view(reinterpret_cast<const char*>(bytes_.data()), bytes_.size());
}

std::size_t memory_estimate(const Request& request, std::size_t body_bytes, std::size_t limit) {
  // Log lines compress to about an eighth, and their records take about eight times their size.
  constexpr std::size_t kRatio = 8;
  // Loki's protobuf is compressed without a header that says so.
  const bool compressed =
      !request.header("content-encoding").empty() || request.media_type().ends_with("protobuf");
  const std::size_t unpacked = body_bytes * (compressed ? kRatio * kRatio : kRatio);
  return body_bytes + std::min(unpacked, (limit - std::min(limit, body_bytes)) / kRatio);
}

}  // namespace lignum::server::http
