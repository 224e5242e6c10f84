// Serves the files of the web UI (docs/design/0044-console.md), and the OpenAPI description.

#include <fmt/format.h>

#include <charconv>
#include <cstddef>
#include <functional>
#include <map>
#include <string>
#include <string_view>

#include "raft/base/check.h"
#include "raft/base/error.h"
#include "server/http/exchange.h"
#include "server/http/request.h"
#include "server/http/routes.h"

// Defined in page_archive.cc.
extern "C" {
extern const char lignum_page;      // NOLINT(readability-identifier-naming): a symbol
extern const char lignum_page_end;  // NOLINT(readability-identifier-naming): a symbol
}

namespace lignum::server::http {

namespace {

// Only the node's own files run, and no script can turn text into markup.
constexpr const char* kPagePolicy =
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'; trusted-types 'none'";

struct PageFile {
  std::string_view hash;
  std::string_view text;
};
using PageFiles = std::map<std::string_view, PageFile, std::less<>>;

// build_page.cmake describes the format.
PageFiles read_page_archive(std::string_view archive) {
  const auto take_until = [&archive](char end) {
    const std::string_view word = archive.substr(0, archive.find(end));
    CHECK(word.size() < archive.size());
    archive.remove_prefix(word.size() + 1);
    return word;
  };
  PageFiles files;
  while (!archive.empty()) {
    const std::string_view name = take_until(' ');
    const std::string_view hash = take_until(' ');
    const std::string_view digits = take_until('\n');
    std::size_t size = 0;
    std::from_chars(digits.data(), digits.data() + digits.size(), size);
    CHECK(size <= archive.size());
    files[name] = {.hash = hash, .text = archive.substr(0, size)};
    archive.remove_prefix(size);
  }
  return files;
}

const char* page_file_type(std::string_view name) {
  if (name.ends_with(".js")) return "text/javascript; charset=utf-8";
  if (name.ends_with(".css")) return "text/css; charset=utf-8";
  if (name.ends_with(".yaml")) return "application/yaml";
  return name.ends_with(".svg") ? "image/svg+xml" : "text/html; charset=utf-8";
}

}  // namespace

Reply serve_embedded_file(const Request& request, std::string_view name) {
  static const PageFiles kFiles = read_page_archive({&lignum_page, &lignum_page_end});
  const auto file = kFiles.find(name);
  if (file == kFiles.end()) return reply_to(Error(Errc::kNotFound, "the web UI has no such file"));
  const std::string tag = fmt::format("\"{}\"", file->second.hash);
  // A proxy that compresses the reply makes the tag weak, by adding a prefix.
  const bool is_cached = request.header("if-none-match").contains(tag);
  return Reply{.status = is_cached ? 304U : 200U,
               .type = page_file_type(name),
               .body = {},
               .headers = {{"Cache-Control", "no-cache"},
                           {"ETag", tag},
                           {"Referrer-Policy", "same-origin"},
                           {"Content-Security-Policy", kPagePolicy}},
               .static_body = is_cached ? std::string_view() : file->second.text};
}

}  // namespace lignum::server::http
