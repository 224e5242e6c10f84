#include "storage/object/s3_store.h"

#include <curl/curl.h>
#include <openssl/evp.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <boost/property_tree/ptree.hpp>
#include <boost/property_tree/xml_parser.hpp>
#include <cctype>
#include <charconv>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <expected>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <sstream>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "raft/base/function.h"
#include "raft/base/payload.h"
#include "raft/base/time.h"
#include "storage/io/sleep.h"
#include "storage/object/object_store.h"
#include "storage/object/s3_credentials.h"
#include "storage/object/s3_lifecycle.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"

namespace lignum::storage {

namespace {

using Xml = boost::property_tree::ptree;

// With exponential backoff, the delays total 25 s.
constexpr int kRequestAttempts = 9;
constexpr std::chrono::milliseconds kFirstPause{100};
constexpr long kConnectSeconds = 10;
// A connection that transfers nothing for this long is abandoned.
constexpr long kStalledSeconds = 60;
// Amazon refuses requests that were signed more than 15 minutes from its own time.
constexpr std::chrono::minutes kClockOffMax{14};
// EC2 offers new credentials at least this long before the old ones expire.
constexpr Duration kRenewalMargin = 5 * kMinute;

std::string digest(const char* algorithm, Bytes bytes) {
  std::array<unsigned char, EVP_MAX_MD_SIZE> out{};
  std::size_t size = 0;
  CHECK(EVP_Q_digest(nullptr, algorithm, nullptr, bytes.data(), bytes.size(), out.data(), &size) ==
        1);
  return {reinterpret_cast<const char*>(out.data()), size};
}

// Percent-encodes as the signature requires; libcurl 7.88 signs a query string verbatim.
std::string escaped(std::string_view value) {
  std::string text;
  for (const char c : value) {
    const auto byte = static_cast<unsigned char>(c);
    const bool plain =
        byte < 128 && (std::isalnum(byte) != 0 || std::string_view("-._~").contains(c));
    text += plain ? std::string(1, c) : fmt::format("%{:02X}", byte);
  }
  return text;
}

// Empty if the bytes are not XML.
Xml parse_xml(Bytes bytes) {
  std::istringstream in{std::string(as_text(bytes))};
  Xml tree;
  try {
    boost::property_tree::read_xml(in, tree);
  } catch (const boost::property_tree::ptree_error&) {
    tree.clear();
  }
  return tree;
}

std::optional<std::uint64_t> whole_number(const std::string& text) {
  std::uint64_t number = 0;
  const char* const end = text.data() + text.size();
  const auto parsed = std::from_chars(text.data(), end, number);
  return text.empty() || parsed.ptr != end ? std::nullopt : std::optional(number);
}

std::optional<WallTime> http_time(const std::string& text) {
  const auto seconds = curl_getdate(text.c_str(), nullptr);
  return seconds < 0 ? std::nullopt : std::optional(WallTime(seconds * kSecond));
}

WallTime own_time() {
  return std::chrono::time_point_cast<Duration>(std::chrono::system_clock::now());
}

struct S3Request {
  std::string_view method;
  // Without the prefix. Empty: the bucket.
  std::string name{};
  // Its parameters must be in alphabetical order (curl/curl#9717).
  std::string query{};
  Bytes body{};
  // Of the body, if there is one.
  std::string md5{};
};

struct S3Reply {
  long status = 0;
  std::vector<std::byte> body;
  // The S3 error code.
  std::string code;
  std::string message;
};

// The destination of a reply's body.
struct S3Download {
  CURL* curl = nullptr;
  std::vector<std::byte>* body = nullptr;
};

std::size_t receive_body(const char* data, std::size_t /*unit*/, std::size_t size, void* download) {
  const auto [curl, body] = *static_cast<S3Download*>(download);
  if (body->size() + size > kObjectBytesMax) return 0;
  // Growth by doubling would take up to three times the memory that the tier's cache has reserved.
  curl_off_t length = 0;
  if (body->empty() &&
      curl_easy_getinfo(curl, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &length) == CURLE_OK &&
      length > 0 && std::cmp_less_equal(length, kObjectBytesMax)) {
    body->reserve(static_cast<std::size_t>(length));
  }
  const Bytes bytes = std::as_bytes(std::span(data, size));
  body->insert(body->end(), bytes.begin(), bytes.end());
  return size;
}

std::optional<std::string_view> advice_for(std::string_view code) {
  if (code == "InvalidAccessKeyId") return "the store does not know the key in AWS_ACCESS_KEY_ID";
  if (code == "SignatureDoesNotMatch") return "AWS_SECRET_ACCESS_KEY is not the secret of this key";
  if (code == "ExpiredToken") return "AWS_SESSION_TOKEN has expired";
  return std::nullopt;
}

// True if new credentials may help. The reply to HEAD has no body, and thus no code. Other stores
// than Amazon's have their own codes for expired credentials.
bool refuses_credentials(const S3Reply& reply, const S3Credentials& used) {
  const bool expired = used.expires && *used.expires <= own_time();
  return advice_for(reply.code) || reply.code == "InvalidToken" ||
         reply.code == "TokenRefreshRequired" ||
         ((reply.code.empty() || expired) && reply.status >= 400 && reply.status <= 403);
}

// True if the same request may succeed later.
bool is_retryable(const S3Reply& reply) {
  // 501: the store does not have the feature.
  return (reply.status >= 500 && reply.status != 501) || reply.status == 408 ||
         reply.status == 429 || reply.code == "RequestTimeout" || reply.code == "BadDigest" ||
         reply.code == "IncompleteBody" || reply.code == "OperationAborted";
}

// Returns an empty tree if there is no such element.
Xml child_of(const Xml& tree, const char* path) {
  const auto child = tree.get_child_optional(path);
  return child ? *child : Xml();
}

// Returns the query for a page of a listing. `previous` is the page before it, or empty.
using S3Listing = std::string (*)(const std::string& prefix, const Xml& previous);

// Returns the root element of a listing, or null if `reply` is none. Google Cloud Storage also
// lists versions in a ListBucketResult.
const Xml* page_of(const Xml& reply) {
  const auto page = reply.get_child_optional("ListBucketResult");
  return (page ? page : reply.get_child_optional("ListVersionsResult")).get_ptr();
}

// "name=VALUE&" if the page has the element.
std::string marker_of(const Xml& page, const char* element, std::string_view name) {
  const std::string value = page.get(element, "");
  return value.empty() ? "" : fmt::format("{}={}&", name, escaped(value));
}

// ListObjectsV2.
std::string current_objects(const std::string& prefix, const Xml& previous) {
  return marker_of(previous, "NextContinuationToken", "continuation-token") +
         "delimiter=%2F&list-type=2&prefix=" + escaped(prefix);
}

// ListObjectVersions. Google Cloud Storage has its own names for the two markers.
std::string all_versions(const std::string& prefix, const Xml& previous) {
  return fmt::format("delimiter=%2F&{}{}{}prefix={}&{}versions=",
                     marker_of(previous, "NextGenerationMarker", "generation-marker"),
                     marker_of(previous, "NextKeyMarker", "key-marker"),
                     marker_of(previous, "NextMarker", "marker"), escaped(prefix),
                     marker_of(previous, "NextVersionIdMarker", "version-id-marker"));
}

// Returns the query that downloads the version that this element of a listing describes.
std::string version_query(const Xml& version) {
  const std::string id = version.get("VersionId", "");
  return id.empty() ? "generation=" + escaped(version.get("Generation", ""))
                    : "versionId=" + escaped(id);
}

// Turns the failure to read a setting into the result of its check, unless it may pass.
Result<StoreCheck> unchecked(const Error& error, std::string_view setting,
                             std::string_view permissions) {
  if (error.may_retry() || error.code() == Errc::kCancelled) return std::unexpected(error);
  return StoreCheck{.verdict = StoreCheck::Verdict::kUnknown,
                    .reason = fmt::format("cannot read {}, for which Amazon S3 requires {}: {}",
                                          setting, permissions, error.message())};
}

// A header callback that sets `*complete` at the end of the header. libcurl 7.88 reports success,
// with an empty body, if the connection closes before that.
std::size_t track_header_end(const char* data, std::size_t /*unit*/, std::size_t size,
                             void* complete) {
  const std::string_view line(data, size);
  if (line.starts_with("HTTP/")) *static_cast<bool*>(complete) = false;
  if (line == "\r\n" || line == "\n") *static_cast<bool*>(complete) = true;
  return size;
}

class S3Store final : public ObjectStore {
 public:
  S3Store(S3Options options, const std::atomic<bool>& stop)
      : options_(std::move(options)), stop_(stop) {
    static const CURLcode kStarted = curl_global_init(CURL_GLOBAL_DEFAULT);
    CHECK(kStarted == CURLE_OK);
    curl_.reset(curl_easy_init());
    CHECK(curl_ != nullptr);
  }

  Result<StoredObjects> list(std::string_view directory) override;
  Result<void> scan(std::string_view directory, const Visitor& visit) override;
  Result<std::vector<std::string>> directories() override;
  Result<StoredObject> find(const std::string& name) override;
  Result<std::vector<std::byte>> get(const std::string& name) override;
  Result<void> put(const std::string& name, Bytes bytes) override;
  Result<void> remove(const std::string& name) override;
  Result<WallTime> now() override;
  Result<StorePolicy> policy() override;
  Result<StoreCheck> check_lifecycle(const std::string& prefix) override;
  Result<StoreCheck> check_versioning() override;
  Result<void> lock(const std::string& name, WallTime until) override;
  Result<void> include_old_versions() override;
  OldVersion get_old_version(const std::string& name,
                             const CopyableFunction<bool(Bytes)>& is_intact) override;
  Result<void> for_each(std::size_t count, const Work& work) override;

 private:
  // "https://host", and the bucket where that is not a part of the host.
  [[nodiscard]] std::string bucket_url() const;
  // For messages.
  [[nodiscard]] std::string location(const std::string& name) const {
    return fmt::format("s3://{}/{}{}", options_.bucket, options_.prefix, name);
  }
  [[nodiscard]] Error not_understood() const {
    return {Errc::kProtocol,
            fmt::format("{} does not reply like S3; check AWS_ENDPOINT_URL", bucket_url())};
  }
  template <class Value>
  void set(CURLoption option, Value value) {
    CHECK(curl_easy_setopt(curl_.get(), option, value) == CURLE_OK);
  }
  void set_connection_options();
  // One attempt. kUnavailable if there is no reply.
  [[nodiscard]] Result<S3Reply> exchange(const S3Request& request);
  // Like exchange(), but renews the credentials when they are due or refused.
  [[nodiscard]] Result<S3Reply> authenticated_exchange(const S3Request& request);
  [[nodiscard]] Result<void> renew_credentials();
  [[nodiscard]] Result<void> renew_credentials_if_due();
  // Returns a header of the last reply, or an empty string.
  [[nodiscard]] std::string header(const char* name) const;
  // True if the last reply says that its object will expire.
  [[nodiscard]] bool has_expiry_date() const {
    return !header("x-amz-expiration").empty() || !header("x-goog-expiration").empty();
  }
  [[nodiscard]] Error explain(const S3Request& request, const S3Reply& reply) const;
  // Repeats the request while that may help. Returns the body of a successful reply.
  [[nodiscard]] Result<std::vector<std::byte>> send(const S3Request& request);
  // Calls `visit` with each element of the pages that list a directory.
  [[nodiscard]] Result<void> walk(
      S3Listing listing, const std::string& prefix,
      const CopyableFunction<Result<void>(const std::string&, const Xml&)>& visit);
  // Reads an element of a listing.
  [[nodiscard]] Result<StoredObject> listed_object(const Xml& element) const;
  // Passes each object or version in `directory` to `visit`.
  [[nodiscard]] Result<void> walk_objects(S3Listing listing, std::string_view directory,
                                          const Visitor& visit);
  // Reads a subresource of the bucket, such as "lifecycle", and returns its element `root`. That
  // is empty if the store says that the bucket has no such setting.
  [[nodiscard]] Result<Xml> bucket_setting(const std::string& name, const char* root);
  // False if the store cannot list versions.
  [[nodiscard]] Result<bool> lists_versions();

  S3Options options_;
  const std::atomic<bool>& stop_;
  S3Credentials credentials_;
  WallTime renew_at_{};
  // One handle for all requests, which keeps the connection.
  std::unique_ptr<CURL, void (*)(CURL*)> curl_{nullptr, curl_easy_cleanup};
  // At least one request has received a reply.
  bool reached_ = false;
  bool old_versions_ = false;
  // What replies to writes have shown: the object got a version id, or a date of expiry.
  bool versioned_ = false;
  bool expires_ = false;
  // GOVERNANCE or COMPLIANCE, from the bucket's default retention.
  std::string lock_mode_;
};

std::string S3Store::bucket_url() const {
  if (std::string url = options_.endpoint; !url.empty()) {
    return options_.virtual_hosted ? url.insert(url.find("//") + 2, options_.bucket + ".")
                                   : url + "/" + options_.bucket;
  }
  const std::string host = fmt::format("s3.{}.amazonaws.com", options_.region);
  // Amazon's certificate is not valid for names with more dots.
  if (options_.bucket.contains('.')) return fmt::format("https://{}/{}", host, options_.bucket);
  return fmt::format("https://{}.{}", options_.bucket, host);
}

void S3Store::set_connection_options() {
  set(CURLOPT_AWS_SIGV4, fmt::format("aws:amz:{}:s3", options_.region).c_str());
  set(CURLOPT_USERNAME, credentials_.key_id.c_str());
  set(CURLOPT_PASSWORD, credentials_.secret.c_str());
  if (!options_.authorities.empty()) set(CURLOPT_CAINFO, options_.authorities.c_str());
  set(CURLOPT_USERAGENT, "lignum");
  set(CURLOPT_NOSIGNAL, 1L);
  set(CURLOPT_CONNECTTIMEOUT, kConnectSeconds);
  set(CURLOPT_LOW_SPEED_LIMIT, 1L);
  set(CURLOPT_LOW_SPEED_TIME, kStalledSeconds);
  set(CURLOPT_NOPROGRESS, 0L);
  set(CURLOPT_XFERINFODATA, this);
  set(
      CURLOPT_XFERINFOFUNCTION, +[](void* self, curl_off_t, curl_off_t, curl_off_t, curl_off_t) {
        return static_cast<S3Store*>(self)->stop_ ? 1 : 0;
      });
  set(CURLOPT_WRITEFUNCTION, &receive_body);
}

Result<S3Reply> S3Store::exchange(const S3Request& request) {
  curl_easy_reset(curl_.get());
  set_connection_options();
  std::string url =
      bucket_url() + "/" + (request.name.empty() ? "" : options_.prefix + request.name);
  if (!request.query.empty()) url += "?" + request.query;
  set(CURLOPT_URL, url.c_str());
  // libcurl 7.88 does not send the hash by itself (curl/curl#8810).
  std::vector<std::string> lines = {"x-amz-content-sha256: " +
                                    encode_hex(digest("SHA256", request.body))};
  if (!credentials_.session_token.empty())
    lines.push_back("x-amz-security-token: " + credentials_.session_token);
  if (request.method == "PUT") {
    // The one checksum that all stores verify. Buckets with Object Lock demand it.
    lines.push_back("Content-MD5: " + encode_base64(request.md5));
    lines.emplace_back("Content-Type: application/octet-stream");
    set(CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(request.body.size()));
    set(CURLOPT_POSTFIELDS,
        request.body.empty() ? static_cast<const void*>("") : request.body.data());
  }
  if (request.method == "HEAD") set(CURLOPT_NOBODY, 1L);
  set(CURLOPT_CUSTOMREQUEST, std::string(request.method).c_str());
  std::unique_ptr<curl_slist, void (*)(curl_slist*)> headers(nullptr, curl_slist_free_all);
  for (const std::string& line : lines)
    headers.reset(curl_slist_append(headers.release(), line.c_str()));
  set(CURLOPT_HTTPHEADER, headers.get());
  S3Reply reply;
  S3Download download{.curl = curl_.get(), .body = &reply.body};
  set(CURLOPT_WRITEDATA, &download);
  bool header_complete = false;
  set(CURLOPT_HEADERDATA, &header_complete);
  set(CURLOPT_HEADERFUNCTION, &track_header_end);
  std::array<char, CURL_ERROR_SIZE> details{};
  set(CURLOPT_ERRORBUFFER, details.data());
  const CURLcode ended = curl_easy_perform(curl_.get());
  set(CURLOPT_ERRORBUFFER, static_cast<char*>(nullptr));
  if (ended == CURLE_OK) {
    reached_ = true;
    CHECK(curl_easy_getinfo(curl_.get(), CURLINFO_RESPONSE_CODE, &reply.status) == CURLE_OK);
    if (!header_complete || reply.status < 200) {
      return fail(Errc::kUnavailable, bucket_url() + " closed the connection during its response");
    }
    if (reply.status / 100 == 2) return reply;
    const Xml error = parse_xml(reply.body);
    reply.code = error.get("Error.Code", "");
    reply.message = error.get("Error.Message", "");
    return reply;
  }
  if (stop_) return fail(Errc::kCancelled, "interrupted");
  const std::string why = details[0] != 0 ? details.data() : curl_easy_strerror(ended);
  if (ended == CURLE_WRITE_ERROR) {
    return fail(Errc::kCorrupt, location(request.name) + " is corrupt: it is too large");
  }
  if (ended == CURLE_PEER_FAILED_VERIFICATION || ended == CURLE_SSL_CACERT_BADFILE) {
    return fail(Errc::kPermissionDenied,
                fmt::format("{}: {}. Set AWS_CA_BUNDLE to the file with its CA certificate",
                            bucket_url(), why));
  }
  return fail(Errc::kUnavailable,
              fmt::format("{} cannot be reached: {}{}", bucket_url(), why,
                          options_.endpoint.empty()
                              ? ". For stores other than Amazon S3, set AWS_ENDPOINT_URL"
                              : ""));
}

Result<void> S3Store::renew_credentials() {
  const auto renewed = options_.credentials();
  if (renewed) credentials_ = *renewed;
  const WallTime now = own_time();
  const Duration left = credentials_.expires.value_or(WallTime::max()) - now;
  // Halving spaces out the attempts if the source fails, or returns short-lived credentials. During
  // an outage, EC2 serves expired credentials that S3 still accepts. A source that hangs must not
  // delay every request then.
  renew_at_ = now + (left < Duration::zero()
                         ? kRenewalMargin
                         : std::max<Duration>({left - kRenewalMargin, left / 2, kSecond}));
  TRY(renewed);
  return {};
}

Result<void> S3Store::renew_credentials_if_due() {
  if (credentials_.key_id.empty()) return renew_credentials();
  // A failure is reported only once the store refuses the old credentials.
  if (own_time() >= renew_at_) static_cast<void>(renew_credentials());
  return {};
}

Result<S3Reply> S3Store::authenticated_exchange(const S3Request& request) {
  TRY(renew_credentials_if_due());
  TRY_ASSIGN(reply, exchange(request));
  if (!refuses_credentials(reply, credentials_)) return reply;
  const S3Credentials refused = credentials_;
  TRY(renew_credentials());
  return credentials_ == refused ? reply : exchange(request);
}

std::string S3Store::header(const char* name) const {
  curl_header* found = nullptr;
  const CURLHcode code = curl_easy_header(curl_.get(), name, 0, CURLH_HEADER, -1, &found);
  return code == CURLHE_OK ? found->value : "";
}

Error S3Store::explain(const S3Request& request, const S3Reply& reply) const {
  const std::string what = location(request.name);
  if (reply.code == "NoSuchBucket") {
    // During a backup this is a failure of the store, not a missing object.
    return {request.name.empty() ? Errc::kNotFound : Errc::kIo,
            fmt::format("there is no bucket at {}; create it first", bucket_url())};
  }
  if (reply.status == 404) {
    return request.name.empty() ? not_understood() : Error(Errc::kNotFound, what + " is missing");
  }
  if (reply.code == "InvalidObjectState") {
    return {Errc::kUnsupported,
            what + " is in an archive storage class; retrieve it first (aws s3api restore-object)"};
  }
  const Duration ahead = own_time() - http_time(header("Date")).value_or(own_time());
  const bool refused = reply.status == 400 || reply.status == 401 || reply.status == 403;
  if (reply.code == "RequestTimeTooSkewed" || (refused && std::chrono::abs(ahead) > kClockOffMax)) {
    return {Errc::kSkew,
            fmt::format("{} is refused, because the clock of this machine is {} that of the store; "
                        "check the time service (timedatectl)",
                        what, clock_distance(ahead))};
  }
  // The advice names variables, which a role does not use.
  if (const auto advice = advice_for(reply.code); advice && !credentials_.expires) {
    return {Errc::kPermissionDenied, fmt::format("{}: {}", what, *advice)};
  }
  const std::string stated = reply.code.empty() ? fmt::format("HTTP status {}", reply.status)
                                                : fmt::format("{}: {}", reply.code, reply.message);
  const std::string_view operation = request.name.empty() ? "LIST" : request.method;
  if (reply.status == 401 || reply.status == 403 || advice_for(reply.code)) {
    return {Errc::kPermissionDenied, fmt::format("the key {} may not {} {} ({})",
                                                 credentials_.key_id, operation, what, stated)};
  }
  return {is_retryable(reply) ? Errc::kUnavailable : Errc::kIo,
          fmt::format("{} {} failed ({})", operation, what, stated)};
}

Result<std::vector<std::byte>> S3Store::send(const S3Request& request) {
  // Fewer attempts at first, so that a wrong address is reported quickly.
  constexpr int kFirstAttempts = 4;
  std::chrono::milliseconds pause = kFirstPause;
  for (int attempt = 1;; ++attempt, pause *= 2) {
    if (stop_) return fail(Errc::kCancelled, "interrupted");
    auto reply = authenticated_exchange(request);
    if (reply && reply->status / 100 == 2) return std::move(reply->body);
    // Amazon names the right region.
    const std::string region = reply ? header("x-amz-bucket-region") : "";
    if (attempt == 1 && !region.empty() && region == escaped(region) && region != options_.region) {
      options_.region = region;
      continue;
    }
    const Error error = reply ? explain(request, *reply) : reply.error();
    if (error.code() != Errc::kUnavailable ||
        attempt >= (reached_ ? kRequestAttempts : kFirstAttempts)) {
      return std::unexpected(error);
    }
    sleep_unless_stopped(stop_, pause);
  }
}

Result<void> S3Store::walk(
    S3Listing listing, const std::string& prefix,
    const CopyableFunction<Result<void>(const std::string&, const Xml&)>& visit) {
  const std::string first = listing(prefix, Xml());
  std::string query = first;
  while (true) {
    TRY_ASSIGN(body, send({.method = "GET", .query = query}));
    const Xml tree = parse_xml(body);
    const Xml* const page = page_of(tree);
    if (page == nullptr) return std::unexpected(not_understood());
    for (const auto& [kind, element] : *page) TRY(visit(kind, element));
    if (page->get("IsTruncated", "") != "true") return {};
    const std::string last = std::exchange(query, listing(prefix, *page));
    // A partial listing must not be mistaken for a complete one.
    if (query == last || query == first) return std::unexpected(not_understood());
  }
}

Result<StoredObject> S3Store::listed_object(const Xml& element) const {
  const auto bytes = whole_number(element.get("Size", ""));
  const auto written = parse_calendar_time(element.get("LastModified", ""));
  if (!bytes || !written) return std::unexpected(not_understood());
  // Other replies have whole seconds only.
  return StoredObject{.bytes = *bytes,
                      .written = *written - written->time_since_epoch() % kSecond,
                      .archived = is_archive_class(element.get("StorageClass", ""))};
}

Result<void> S3Store::walk_objects(S3Listing listing, std::string_view directory,
                                   const Visitor& visit) {
  const std::string prefix = fmt::format("{}{}/", options_.prefix, directory);
  return walk(listing, prefix, [&](const std::string& kind, const Xml& element) -> Result<void> {
    if (kind != "Contents" && kind != "Version") return {};
    const std::string key = element.get("Key", "");
    if (!key.starts_with(prefix)) return std::unexpected(not_understood());
    TRY_ASSIGN(object, listed_object(element));
    object.deleted = kind == "Version" && element.get("IsLatest", "") != "true";
    visit(key.substr(prefix.size()), object);
    return {};
  });
}

Result<StoredObjects> S3Store::list(std::string_view directory) {
  StoredObjects objects;
  TRY(walk_objects(
      current_objects, directory,
      [&](const std::string& name, const StoredObject& object) { objects.emplace(name, object); }));
  if (!old_versions_) return objects;
  // The versions of an object are listed together, but stores differ in their order.
  const StoredObject* previous = nullptr;
  WallTime oldest;
  const auto add_version = [&](const std::string& name, const StoredObject& version) {
    StoredObject& known = objects.try_emplace(name, version).first->second;
    if (std::exchange(previous, &known) != &known || version.written <= oldest) {
      oldest = version.written;
      known.bytes = version.bytes;
    }
    known.written = std::max(known.written, version.written);
    known.archived = known.archived && version.archived;
  };
  TRY(walk_objects(all_versions, directory, add_version));
  return objects;
}

Result<void> S3Store::scan(std::string_view directory, const Visitor& visit) {
  // The versions of an object must be merged, which takes the whole listing.
  if (old_versions_) return ObjectStore::scan(directory, visit);
  return walk_objects(current_objects, directory, visit);
}

Result<std::vector<std::string>> S3Store::directories() {
  std::set<std::string> names;
  const auto add = [&](const std::string& kind, const Xml& element) -> Result<void> {
    if (kind != "CommonPrefixes") return {};
    std::string path = element.get("Prefix", "");
    if (!path.starts_with(options_.prefix) || !path.ends_with('/')) return {};
    path.pop_back();
    names.insert(path.substr(std::min(path.size(), options_.prefix.size())));
    return {};
  };
  TRY(walk(current_objects, options_.prefix, add));
  if (old_versions_) TRY(walk(all_versions, options_.prefix, add));
  return std::vector<std::string>(names.begin(), names.end());
}

Result<StoredObject> S3Store::find(const std::string& name) {
  TRY(send({.method = "HEAD", .name = name}));
  const auto bytes = whole_number(header("Content-Length"));
  const auto written = http_time(header("Last-Modified"));
  if (!bytes || !written) return std::unexpected(not_understood());
  return StoredObject{.bytes = *bytes,
                      .written = *written,
                      .archived = is_archive_class(header("x-amz-storage-class"))};
}

Result<std::vector<std::byte>> S3Store::get(const std::string& name) {
  auto bytes = send({.method = "GET", .name = name});
  expires_ = expires_ || (bytes && has_expiry_date());
  return bytes;
}

Result<void> S3Store::put(const std::string& name, Bytes bytes) {
  const std::string md5 = digest("MD5", bytes);
  // After a lost reply the same bytes are written again, which does no harm.
  TRY(send({.method = "PUT", .name = name, .body = bytes, .md5 = md5}));
  const std::string version = header("x-amz-version-id");
  versioned_ = versioned_ || (!version.empty() && version != "null");
  expires_ = expires_ || has_expiry_date();
  if (header("ETag").contains(encode_hex(md5))) return {};
  // With some kinds of encryption the ETag is not the MD5.
  TRY_ASSIGN(stored, get(name));
  if (std::ranges::equal(stored, bytes)) return {};
  return fail(Errc::kIo, location(name) + " differs from the data that was written");
}

Result<void> S3Store::remove(const std::string& name) {
  const auto removed = send({.method = "DELETE", .name = name});
  if (removed || removed.error().code() == Errc::kNotFound) return {};
  return std::unexpected(removed.error());
}

Result<WallTime> S3Store::now() {
  TRY_ASSIGN(body, send({.method = "GET",
                         .query = "delimiter=%2F&list-type=2&max-keys=1&prefix=" +
                                  escaped(options_.prefix)}));
  const auto time = http_time(header("Date"));
  if (time && parse_xml(body).count("ListBucketResult") > 0) return *time;
  return std::unexpected(not_understood());
}

Result<Xml> S3Store::bucket_setting(const std::string& name, const char* root) {
  const auto body = send({.method = "GET", .query = name + "="});
  if (body) {
    const Xml reply = parse_xml(*body);
    if (reply.count(root) == 0) return std::unexpected(not_understood());
    return child_of(reply, root);
  }
  // explain() returns this code for the status 404.
  if (body.error().code() == Errc::kProtocol) return Xml();
  return std::unexpected(body.error());
}

Result<bool> S3Store::lists_versions() {
  const auto body = send(
      {.method = "GET", .query = "max-keys=1&prefix=" + escaped(options_.prefix) + "&versions="});
  if (!body && body.error().code() != Errc::kProtocol && body.error().code() != Errc::kIo)
    return std::unexpected(body.error());
  const Xml reply = body ? parse_xml(*body) : Xml();
  // A store that ignores the parameter lists the current objects.
  const Xml* const page = page_of(reply);
  return page != nullptr && page->count("Contents") == 0;
}

Result<StoreCheck> S3Store::check_lifecycle(const std::string& prefix) {
  const auto rules = bucket_setting("lifecycle", "LifecycleConfiguration");
  if (!rules) {
    // The header is only a hint, because older versions of Ceph also send it for a rule that
    // deletes noncurrent versions (ceph/ceph#69642).
    TRY_ASSIGN(check,
               unchecked(rules.error(), "the lifecycle rules", "s3:GetLifecycleConfiguration"));
    if (!expires_) return check;
    return StoreCheck{.verdict = StoreCheck::Verdict::kUnsafe,
                      .reason =
                          "the store's replies say that a lifecycle rule deletes objects by "
                          "age, and Lignum " +
                          check.reason};
  }
  std::vector<std::string> harms;
  for (const HarmfulRule& rule : harmful_rules(*rules, options_.prefix + prefix))
    harms.push_back(fmt::format("the lifecycle rule {} of the bucket {}", rule.name, rule.harm));
  if (harms.empty()) return {};
  return StoreCheck{.verdict = StoreCheck::Verdict::kUnsafe,
                    .reason = fmt::format("{}, but a restore also needs the old objects that a "
                                          "backup reuses; exclude {} from it",
                                          fmt::join(harms, ", and "), location(prefix))};
}

Result<StoreCheck> S3Store::check_versioning() {
  const auto setting = bucket_setting("versioning", "VersioningConfiguration");
  if (setting && setting->get("Status", "") != "Enabled")
    return StoreCheck{.verdict = StoreCheck::Verdict::kUnsafe, .reason = "versioning is off"};
  // A key that may not read the setting can still learn that the store has no versions at all.
  const auto lists = lists_versions();
  if (lists && !*lists) {
    return StoreCheck{.verdict = StoreCheck::Verdict::kUnsafe,
                      .reason = "the store does not list old versions"};
  }
  if (setting && lists) return {};
  return unchecked(setting ? lists.error() : setting.error(), "the versioning",
                   "s3:GetBucketVersioning, s3:ListBucketVersions and s3:GetObjectVersion");
}

Result<StorePolicy> S3Store::policy() {
  StorePolicy policy;
  // The next backup repeats a check that has failed, so this one need not fail with it.
  const StoreCheck lifecycle = check_lifecycle("").value_or(StoreCheck());
  if (lifecycle.verdict == StoreCheck::Verdict::kUnsafe)
    policy.warnings.push_back(lifecycle.reason);
  // Object Lock requires versioning.
  if (!versioned_) return policy;
  const auto setting = bucket_setting("object-lock", "ObjectLockConfiguration");
  if (!setting) {
    const Errc code = setting.error().code();
    if (code == Errc::kCancelled) return std::unexpected(setting.error());
    // A store that does not know the request has no locks. Nor has Cloudflare R2, which refuses the
    // request, and returns version IDs although it keeps no versions.
    if (code == Errc::kIo || code == Errc::kProtocol || !lists_versions().value_or(true))
      return policy;
    policy.warnings.push_back(fmt::format(
        "the Object Lock settings of the bucket cannot be read, so no locks are extended: {}. The "
        "key needs s3:GetBucketObjectLockConfiguration",
        setting.error().message()));
    return policy;
  }
  const Xml rule = child_of(*setting, "Rule.DefaultRetention");
  const std::int64_t days =
      rule.get("Days", std::int64_t{0}) + 366 * rule.get("Years", std::int64_t{0});
  lock_mode_ = rule.get("Mode", "");
  if (days > 0) policy.lock_period = days * kDay;
  return policy;
}

Result<void> S3Store::lock(const std::string& name, WallTime until) {
  TRY(send({.method = "HEAD", .name = name}));
  const auto current = parse_calendar_time(header("x-amz-object-lock-retain-until-date"));
  if (current && *current >= until) return {};
  // The mode of an active lock cannot be changed.
  const std::string mode = header("x-amz-object-lock-mode");
  const bool is_active = current && *current > http_time(header("Date")).value_or(WallTime());
  const std::string text =
      fmt::format(R"(<Retention xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Mode>{}</Mode>)"
                  "<RetainUntilDate>{}</RetainUntilDate></Retention>",
                  is_active ? mode : lock_mode_,
                  rfc3339(std::chrono::ceil<std::chrono::seconds>(until), Zone::kUtc));
  const Bytes body = std::as_bytes(std::span(text));
  TRY(send({.method = "PUT",
            .name = name,
            .query = "retention=",
            .body = body,
            .md5 = digest("MD5", body)}));
  return {};
}

Result<void> S3Store::include_old_versions() {
  const auto lists = lists_versions();
  old_versions_ = lists.value_or(false);
  if (lists) return {};
  return fail(lists.error().code(),
              fmt::format("cannot search for deleted backups: {}. In a bucket with versioning the "
                          "key needs s3:ListBucketVersions and s3:GetObjectVersion",
                          lists.error().message()));
}

S3Store::OldVersion S3Store::get_old_version(const std::string& name,
                                             const CopyableFunction<bool(Bytes)>& is_intact) {
  if (!old_versions_) return std::nullopt;
  const std::string key = options_.prefix + name;
  // The query of each version, by its time. A tie keeps the reverse of Amazon's order.
  std::multimap<std::string, std::string> queries;
  TRY(walk(all_versions, key, [&](const std::string& kind, const Xml& element) -> Result<void> {
    if (kind == "Version" && element.get("Key", "") == key &&
        element.get("IsLatest", "") != "true") {
      const std::string written = element.get("LastModified", "");
      queries.emplace_hint(queries.lower_bound(written), written, version_query(element));
    }
    return {};
  }));
  std::optional<Error> unreadable;
  // The oldest first: an attacker can only add newer ones.
  for (const auto& [written, query] : queries) {
    auto bytes = send({.method = "GET", .name = name, .query = query});
    if (bytes && is_intact(*bytes)) return *std::move(bytes);
    if (!bytes && !unreadable) unreadable = bytes.error();
  }
  if (unreadable) return std::unexpected(*unreadable);
  return std::nullopt;
}

Result<void> S3Store::for_each(std::size_t count, const Work& work) {
  constexpr std::size_t kConnections = 16;
  if (count == 1) return work(*this, 0);
  TRY(renew_credentials_if_due());
  std::atomic<std::size_t> next = 0;
  const auto run = [&](Result<void>& outcome) {
    S3Store connection(options_, stop_);
    connection.credentials_ = credentials_;
    connection.renew_at_ = renew_at_;
    connection.reached_ = reached_;
    connection.old_versions_ = old_versions_;
    connection.lock_mode_ = lock_mode_;
    connection.open_other = open_other;
    for (std::size_t i = next++; i < count; i = next++) {
      outcome = work(connection, i);
      if (!outcome) next = count;
    }
  };
  std::vector<Result<void>> outcomes(std::min(count, kConnections));
  std::vector<std::thread> threads;
  threads.reserve(outcomes.size());
  for (Result<void>& outcome : outcomes) threads.emplace_back(run, std::ref(outcome));
  for (std::thread& thread : threads) thread.join();
  for (const Result<void>& outcome : outcomes) TRY(outcome);
  return {};
}

}  // namespace

Result<std::unique_ptr<ObjectStore>> open_s3_store(S3Options options,
                                                   const std::atomic<bool>& stop) {
  auto store = std::make_unique<S3Store>(std::move(options), stop);
  TRY(store->now());
  return store;
}

}  // namespace lignum::storage
