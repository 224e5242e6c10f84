#include "server/process/credentials.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <limits.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <optional>
#include <random>
#include <ranges>
#include <span>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include "net/proto/cluster.pb.h"
#include "net/tls/cluster_keys.h"
#include "net/tls/tls_server.h"
#include "net/tls/tls_session.h"
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/mutex.h"
#include "raft/base/time.h"
#include "raft/base/types.h"
#include "server/settings/command_line.h"
#include "server/settings/options.h"
#include "server/state/meta/cluster_map.h"
#include "storage/format/checksums.h"
#include "storage/io/data_layout.h"
#include "storage/io/file.h"
#include "storage/node/identity_file.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"

namespace lignum::server {

namespace {

constexpr const char* kTokenTemporaryName = "token.tmp";
constexpr std::size_t kTokenLength = 64;
// Two random tokens differ in about 60 digits.
constexpr std::size_t kCorruptBytesMax = 4;

std::string without_trailing_space(std::string text) {
  text.erase(text.find_last_not_of(" \t\r\n") + 1);
  return text;
}

// The content of `token.copy`.
std::string with_checksum(const std::string& token) {
  return fmt::format("{} {:08x}\n", token, crc32c(std::as_bytes(std::span(token))));
}

bool is_corrupt_copy(const std::string& text, const std::string& token) {
  std::size_t differing = 0;
  for (std::size_t i = 0; i < std::max(text.size(), token.size()); ++i) {
    if (i >= text.size() || i >= token.size() || text[i] != token[i]) ++differing;
  }
  return differing > 0 && differing <= kCorruptBytesMax;
}

// Returns the hosts to which the cluster directs the Kafka clients of this node.
std::vector<std::string> advertised_hosts(const Options& options) {
  std::vector<std::string> hosts;
  const auto own = parse_host_port(advertised_address(options));
  if (!own) return hosts;
  if (own->host != "0.0.0.0" && own->host != "::") hosts.push_back(own->host);
  if (const auto external = external_kafka_address(options.kafka_external_address, *own)) {
    hosts.push_back(external->host);
  }
  return hosts;
}

}  // namespace

std::uint64_t generate_number() {
  std::random_device random;
  return (std::uint64_t{random()} << 32U) | std::uint64_t{random()};
}

std::string generate_token() {
  // The cluster keys are derived from the token, so it must come from the kernel's CSPRNG.
  std::array<char, 32> bytes{};
  CHECK(::getentropy(bytes.data(), bytes.size()) == 0);
  return encode_hex({bytes.data(), bytes.size()});
}

std::string generate_user_key() {
  std::array<char, 32> bytes{};
  CHECK(::getentropy(bytes.data(), bytes.size()) == 0);
  return "lgn_" + encode_base64url({bytes.data(), bytes.size()});
}

Result<std::string> read_token(const std::string& file) {
  TRY_ASSIGN(text, read_small_file(file, "token file"));
  text = without_trailing_space(std::move(text));
  if (is_cluster_token(text)) return text;
  return fail(Errc::kInvalidArgument,
              fmt::format("the token file '{}' must contain 64 lowercase hexadecimal digits: copy "
                          "the file 'token' from the data directory of another node",
                          file));
}

Result<void> TokenFile::load(const std::string& given) {
  TRY_ASSIGN(exists, root_.exists(storage::kTokenFileName));
  TRY_ASSIGN(member, root_.exists(storage::kIdentityFileName));
  if (exists && (member || given.empty())) {
    const std::string file = path_ + "/" + storage::kTokenFileName;
    const std::string copy = read_copy();
    const auto text = read_small_file(file, "token file");
    corrupt_ = text && !copy.empty() && is_corrupt_copy(without_trailing_space(*text), copy);
    auto token = corrupt_ ? Result<std::string>(copy) : read_token(file);
    if (!token) {
      // The operator may have installed a file that another user owns.
      const std::string& why = token.error().message();
      const bool foreign = why.contains("Permission denied");
      return fail(foreign ? Errc::kPermissionDenied : token.error().code(), why);
    }
    token_ = *std::move(token);
    stored_ = true;
    // That file may have been deleted after the node joined.
    const auto other = given.empty() ? Result<std::string>(token_) : read_token(given);
    given_differs_ = other && *other != token_;
    return {};
  }
  if (given.empty()) return {};
  TRY_ASSIGN(token, read_token(given));
  token_ = std::move(token);
  return {};
}

Result<void> TokenFile::store(const std::string& token) {
  if (token.empty() || stored_) return {};
  TRY(write(storage::kTokenFileName, token));
  token_ = token;
  stored_ = true;
  return {};
}

Result<void> TokenFile::synchronize_copy() {
  if (corrupt_) return write(storage::kTokenFileName, token_);
  if (read_copy() == token_) return {};
  return write(storage::kTokenCopyName, with_checksum(token_));
}

std::string TokenFile::read_copy() const {
  const auto text = read_small_file(path_ + "/" + storage::kTokenCopyName, "copy of the token");
  if (!text) return {};
  const std::string token = text->substr(0, kTokenLength);
  return is_cluster_token(token) && *text == with_checksum(token) ? token : "";
}

Result<void> TokenFile::write(const char* name, const std::string& content) {
  TRY_ASSIGN(leftover, root_.exists(kTokenTemporaryName));
  if (leftover) TRY(root_.remove(kTokenTemporaryName));
  TRY_ASSIGN(file, root_.open(kTokenTemporaryName, storage::OpenMode::kCreate));
  // Restrict access before the token is written.
  using std::filesystem::perms;
  std::error_code error;
  std::filesystem::permissions(path_ + "/" + kTokenTemporaryName,
                               perms::owner_read | perms::owner_write, error);
  if (error) return fail(Errc::kIo, fmt::format("{}: {}", path_, error.message()));
  TRY(file->write_at(0, std::as_bytes(std::span(content))));
  TRY(file->sync());
  TRY(root_.rename(kTokenTemporaryName, name));
  return root_.sync();
}

void NodeKeys::learn(const std::string& token) {
  if (token.empty() || keys() != nullptr) return;
  // The token was validated when it was read or applied.
  auto derived = net::ClusterKeys::derive(token);
  CHECK(derived.has_value());
  server_->set_keys(*derived);
  const MutexLock lock(mutex_);
  keys_ = *derived;
  client_ = std::make_shared<const net::TlsClient>(**derived);
}

std::shared_ptr<const net::TlsClient> NodeKeys::client() const {
  const MutexLock lock(mutex_);
  return client_;
}

std::shared_ptr<const net::ClusterKeys> NodeKeys::keys() const {
  const MutexLock lock(mutex_);
  return keys_;
}

std::string NodeKeys::public_key() const {
  const MutexLock lock(mutex_);
  return keys_ ? keys_->public_key() : std::string();
}

std::vector<std::string> names_of_node(const Options& options) {
  std::vector<std::string> names = {"localhost", "127.0.0.1", "::1"};
  const auto add = [&names](std::string name) {
    // Skip wildcard addresses.
    if (name.empty() || name == "0.0.0.0" || name == "::") return;
    if (std::ranges::find(names, name) == names.end()) names.push_back(std::move(name));
  };
  std::array<char, HOST_NAME_MAX + 1> buffer{};
  const std::string machine =
      ::gethostname(buffer.data(), buffer.size() - 1) == 0 ? buffer.data() : "";
  // The OS accepts any text as a host name.
  const bool usable = std::ranges::all_of(machine, [](unsigned char letter) {
    return std::isalnum(letter) != 0 || letter == '-' || letter == '.' || letter == '_';
  });
  if (usable) add(machine);
  for (const std::string& address : {options.listen, options.http}) {
    if (const auto parsed = parse_host_port(address)) add(parsed->host);
  }
  for (const std::string& host : advertised_hosts(options)) add(host);
  if (const auto address = public_address(options)) add(address->host);
  for (const auto name : options.tls_names | std::views::split(',')) {
    add(std::string(name.begin(), name.end()));
  }
  return names;
}

namespace {

constexpr TimeMs kCertificateDayMs = TimeMs{24} * 3600 * 1000;

// Returns a warning about the validity period of a chain, or an empty string.
std::string validity_warning(const net::ChainValidity& validity, TimeMs now) {
  const auto date = [](TimeMs time) { return rfc3339(WallTime(time * kMillisecond), Zone::kUtc); };
  if (now > validity.not_after) {
    return fmt::format("expired at {}, so clients reject it; renew it", date(validity.not_after));
  }
  if (now < validity.not_before) {
    return fmt::format(
        "is not valid before {}, so clients reject it; replace it, or check the clock",
        date(validity.not_before));
  }
  // ACME clients renew when a third of the lifetime is left, also if that is only a few days.
  const TimeMs soon =
      std::min(14 * kCertificateDayMs, (validity.not_after - validity.not_before) / 5);
  if (validity.not_after - now > soon) return {};
  return fmt::format("expires at {}; renew it", date(validity.not_after));
}

}  // namespace

CertificateManager::CertificateManager(const Options& options, net::TlsServer& server,
                                       CopyableFunction<void(const std::string&)> report)
    : names_(names_of_node(options)),
      advertised_(advertised_hosts(options)),
      server_(server),
      report_(std::move(report)) {
  slots_.push_back({.certificate_file = options.tls_cert_file, .key_file = options.tls_key_file});
  if (options.tls_public_cert_file.empty()) return;
  slots_.push_back({.is_public = true,
                    .certificate_file = options.tls_public_cert_file,
                    .key_file = options.tls_public_key_file});
}

Result<void> CertificateManager::start(const net::ClusterKeys* keys, TimeMs now) {
  for (Slot& slot : slots_) {
    TRY(refresh(slot, keys, now));
    check_validity(slot, now);
  }
  set_status(now);
  return {};
}

Result<void> CertificateManager::refresh(Slot& slot, const net::ClusterKeys* keys, TimeMs now) {
  if (slot.certificate_file.empty()) return sign(slot, keys, now);
  Result<void> read = read_files(slot);
  if (!needs_fallback_) return read;
  if (const Result<void> made = sign(slot, keys, now); !made) {
    // Version 1.0 ignored an invalid tls.names beside tls.cert_file, so the node must still start.
    report_(made.error().message() + "; all clients get the certificate in tls.cert_file");
    needs_fallback_ = false;
  }
  return read;
}

void CertificateManager::on_tick(const net::ClusterKeys* keys, TimeMs now) {
  for (Slot& slot : slots_) {
    const Result<void> done = refresh(slot, keys, now);
    const std::string error = done ? "" : done.error().message();
    if (error == slot.error && error != slot.reported) {
      if (!error.empty()) report_(error + "; keeping the current certificate");
      slot.reported = error;
    }
    slot.error = error;
    check_validity(slot, now);
  }
  set_status(now);
}

void CertificateManager::check_validity(Slot& slot, TimeMs now) {
  if (!slot.validity) return;
  std::string warning = validity_warning(*slot.validity, now);
  if (!warning.empty()) {
    warning = fmt::format("a certificate in {}cert_file '{}' {}", slot.prefix(),
                          slot.certificate_file, warning);
    if (warning != slot.warning || now - slot.warned_at >= kCertificateDayMs) {
      report_(warning);
      slot.warned_at = now;
    }
  }
  slot.warning = warning;
}

void CertificateManager::set_status(TimeMs now) {
  std::optional<TimeMs> end;
  bool valid = true;
  std::vector<std::string> problems;
  for (const Slot& slot : slots_) {
    if (!slot.validity) continue;
    const auto [not_before, not_after] = *slot.validity;
    end = std::min(end.value_or(not_after), not_after);
    valid = valid && not_before <= now && now <= not_after;
    if (!slot.warning.empty()) problems.push_back(slot.warning);
    if (!slot.reported.empty()) problems.push_back(slot.reported);
  }
  if (!end) return;
  wire::CertificateStatus status;
  status.set_remaining_ms(*end - now);
  status.set_valid(valid);
  status.set_error(fmt::format("{}", fmt::join(problems, "; ")));
  const MutexLock lock(mutex_);
  status_ = std::move(status);
  expiration_ = WallTime(*end * kMillisecond);
}

std::optional<wire::CertificateStatus> CertificateManager::status() const {
  const MutexLock lock(mutex_);
  return status_;
}

std::optional<WallTime> CertificateManager::expiration() const {
  const MutexLock lock(mutex_);
  return expiration_;
}

Result<void> CertificateManager::read_files(Slot& slot) {
  TRY_ASSIGN(chain, read_small_file(slot.certificate_file, "certificate"));
  TRY_ASSIGN(key, read_small_file(slot.key_file, "key of the certificate"));
  // The server would take an empty chain as a request to remove the certificate.
  if (chain.empty()) {
    return fail(Errc::kInvalidArgument,
                fmt::format("{}cert_file '{}' is empty", slot.prefix(), slot.certificate_file));
  }
  if (chain == slot.used.chain && key == slot.used.key) return {};
  net::ClusterKeys::Certificate found{.chain = std::move(chain), .key = std::move(key)};
  const Result<void> taken =
      slot.is_public ? server_.set_public_certificate(found) : server_.set_certificate(found);
  if (!taken) {
    return fail(taken.error().code(),
                fmt::format("{0}cert_file '{1}' with {0}key_file '{2}': {3}", slot.prefix(),
                            slot.certificate_file, slot.key_file, taken.error().message()));
  }
  slot.used = std::move(found);
  slot.validity = net::validity_of(slot.used.chain);
  if (!slot.is_public) check_names(slot);
  return {};
}

void CertificateManager::check_names(const Slot& slot) {
  const auto is_covered = [&slot](const std::string& host) {
    return net::is_valid_for(slot.used, host);
  };
  // The node cannot see which CA a client trusts, and some clients send or check no name. They all
  // keep tls.cert_file if it is evidently not just for browsers: if it was issued for this node,
  // or if browsers have their own.
  const bool is_for_node = !advertised_.empty() && std::ranges::all_of(advertised_, is_covered);
  needs_fallback_ = !is_for_node && !slots_.back().is_public;
  signed_at_ = 0;
  if (!needs_fallback_) CHECK(server_.set_fallback_certificate({}).has_value());
  for (const std::string& host : advertised_) {
    if (is_covered(host)) continue;
    report_(fmt::format(
        "the certificate in tls.cert_file '{}' is not valid for the advertised host {}, so {}",
        slot.certificate_file, host,
        needs_fallback_
            ? "clients that connect there may get the cluster-signed one. If it is only for "
              "browsers, set tls.public_cert_file instead; if it is for all clients, set both"
            : "Kafka and other clients that check that host reject it; add the host to it"));
  }
}

Result<void> CertificateManager::sign(Slot& slot, const net::ClusterKeys* keys, TimeMs now) {
  // Also sign again if the clock was set back, because the certificate may not be valid yet.
  const bool fresh = signed_at_ != 0 && now >= signed_at_ && now - signed_at_ < kSignEvery;
  if (keys == nullptr || fresh) return {};
  TRY_ASSIGN(certificate, keys->sign_certificate(names_, now));
  if (needs_fallback_) {
    TRY(server_.set_fallback_certificate(certificate));
  } else {
    TRY(server_.set_certificate(certificate));
    slot.validity = net::validity_of(certificate.chain);
  }
  signed_at_ = now;
  return {};
}

}  // namespace lignum::server
