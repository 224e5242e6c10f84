// Linked into the static logd and logctl only. A static program has its own glibc and OpenSSL,
// which must not load the host's modules, and it may run in a root without /etc.

#include <netdb.h>
#include <nss.h>
#include <openssl/crypto.h>
#include <strings.h>

#include "raft/base/check.h"

namespace {

// Runs before all other static initializers, because both settings must precede the first use.
[[gnu::constructor(101)]] void ignore_host_modules() {
  // These services are built into glibc. Others in nsswitch.conf would be loaded with dlopen.
  CHECK(::__nss_configure_lookup("hosts", "files dns") == 0);
  for (const char* const database : {"passwd", "group", "services"}) {
    CHECK(::__nss_configure_lookup(database, "files") == 0);
  }
  // The host's openssl.cnf may name providers, or settings of another OpenSSL version.
  CHECK(::OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, nullptr) == 1);
}

}  // namespace

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming): the linker's --wrap
// option prescribes these names.
extern "C" {

int __real_getaddrinfo(const char* host, const char* service, const addrinfo* hints,
                       addrinfo** found);

// Replaces getaddrinfo for all callers, including Asio. Resolves "localhost" without /etc/hosts
// or DNS (RFC 6761, section 6.3): to 127.0.0.1 for a listener, and else to both loopback addresses.
int __wrap_getaddrinfo(const char* host, const char* service, const addrinfo* hints,
                       addrinfo** found) {
  if (host != nullptr && ::strcasecmp(host, "localhost") == 0) {
    const bool listens = hints != nullptr && (hints->ai_flags & AI_PASSIVE) != 0;
    // Without a host, getaddrinfo returns the loopback addresses, but then it needs a service.
    host = listens || service == nullptr ? "127.0.0.1" : nullptr;
  }
  return __real_getaddrinfo(host, service, hints, found);
}

}  // extern "C"
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)
