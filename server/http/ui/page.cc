#include <string_view>

#include "server/http/exchange.h"
#include "server/http/routes.h"

// Embeds the file at the path LIGNUM_PAGE in the binary.
__asm__(
    ".section .rodata\n"
    ".global lignum_page\n"
    ".global lignum_page_end\n"
    "lignum_page:\n"
    ".incbin \"" LIGNUM_PAGE
    "\"\n"
    "lignum_page_end:\n"
    ".byte 0\n"
    ".previous\n");
extern "C" {
extern const char lignum_page;      // NOLINT(readability-identifier-naming): a symbol
extern const char lignum_page_end;  // NOLINT(readability-identifier-naming): a symbol
}

namespace lignum::server::http {

Reply serve_page() {
  return Reply{.type = "text/html; charset=utf-8",
               .body = {},
               .headers = {{"Cache-Control", "no-cache"},
                           {"X-Content-Type-Options", "nosniff"},
                           {"Content-Security-Policy",
                            "default-src 'none'; style-src 'unsafe-inline'; script-src "
                            "'unsafe-inline'; connect-src 'self'; img-src data:; frame-ancestors "
                            "'none'"}},
               .static_body = std::string_view(&lignum_page, &lignum_page_end)};
}

}  // namespace lignum::server::http
