#include "storage/object/s3_credentials.h"

#include <curl/curl.h>

#include <atomic>
#include <boost/property_tree/json_parser.hpp>
#include <boost/property_tree/ptree.hpp>
#include <boost/property_tree/xml_parser.hpp>
#include <cstddef>
#include <expected>
#include <fstream>
#include <memory>
#include <sstream>
#include <string>
#include <string_view>

#include <fmt/format.h>
#include "raft/base/check.h"
#include "raft/base/error.h"
#include "storage/object/container_url.h"
#include "storage/text/encoding.h"
#include "storage/text/units.h"

namespace lignum::storage {

namespace {

using RoleReply = boost::property_tree::ptree;

constexpr std::size_t kRoleReplyBytesMax = std::size_t{64} << 10;

// STS replies with XML, and the other sources with JSON. Empty if the text is neither.
RoleReply parse_role_reply(const std::string& text) {
  std::istringstream in(text);
  RoleReply tree;
  try {
    strip_left(text, " \r\n").starts_with('<') ? read_xml(in, tree) : read_json(in, tree);
  } catch (const boost::property_tree::ptree_error&) {
    tree.clear();
  }
  return tree;
}

class RoleClient {
 public:
  RoleClient(const RoleOptions& options, const std::atomic<bool>& stop)
      : options_(options), stop_(stop) {}

  Result<S3Credentials> fetch() {
    if (!variable("AWS_WEB_IDENTITY_TOKEN_FILE", variable("AWS_ROLE_ARN")).empty())
      return from_web_identity();
    // The AWS SDKs prefer a profile to the remaining sources, which are another identity.
    if (!variable("AWS_PROFILE").empty()) {
      return fail(Errc::kPermissionDenied,
                  "AWS_PROFILE is not supported; unset it to use the IAM role of this host, or set "
                  "the variables that 'aws configure export-credentials --format env' prints");
    }
    const std::string path = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    const std::string url = path.empty() ? variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")
                                         : "http://169.254.170.2" + path;
    if (!url.empty()) return from_container(url);
    auto credentials = from_instance();
    if (credentials || stop_ || (replied_ && credentials.error().code() == Errc::kUnavailable))
      return credentials;
    // Most likely this is no EC2 instance, and the operator has yet to provide a key.
    return fail(Errc::kPermissionDenied,
                fmt::format("S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, in the "
                            "environment or in {}, or an IAM role ({})",
                            options_.keys_file, credentials.error().message()));
  }

 private:
  struct Request {
    const char* method = "GET";
    std::string url;
    std::string header{};
    // Only requests to STS have a body.
    std::string form{};
  };

  [[nodiscard]] std::string variable(const char* name, const std::string& otherwise = {}) const {
    const std::string value = options_.variable(name);
    return value.empty() ? otherwise : value;
  }

  [[nodiscard]] std::unexpected<Error> failure(std::string_view why,
                                               Errc code = Errc::kPermissionDenied) const {
    return fail(code, fmt::format("cannot get S3 credentials from {}: {}", source_, why));
  }

  // Kubernetes replaces the token before it expires, so the file is read for each request.
  [[nodiscard]] Result<std::string> token_in(const char* name) const {
    std::ifstream in(variable(name));
    std::string token;
    if (std::getline(in, token)) return std::string(strip(token));
    return failure(fmt::format("cannot read a token from '{}' ({})", variable(name), name));
  }

  Result<S3Credentials> from_web_identity() {
    const std::string amazon = fmt::format("https://sts.{}.amazonaws.com{}", options_.region,
                                           options_.region.starts_with("cn-") ? ".cn" : "");
    const std::string url = variable("AWS_ENDPOINT_URL_STS", variable("AWS_ENDPOINT_URL", amazon));
    source_ = "STS at " + url;
    if (variable("AWS_ROLE_ARN").empty()) return failure("AWS_ROLE_ARN is not set");
    TRY_ASSIGN(token, token_in("AWS_WEB_IDENTITY_TOKEN_FILE"));
    const std::string form = fmt::format(
        "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn={}&RoleSessionName={}&"
        "WebIdentityToken={}",
        percent_encode(variable("AWS_ROLE_ARN")),
        percent_encode(variable("AWS_ROLE_SESSION_NAME", "lignum")), percent_encode(token));
    return credentials_from(
        {.method = "POST", .url = url, .form = form},
        "AssumeRoleWithWebIdentityResponse.AssumeRoleWithWebIdentityResult.Credentials.");
  }

  Result<S3Credentials> from_container(const std::string& url) {
    // The URL is not quoted, because on ECS it is the secret.
    source_ = "the container endpoint";
    if (!is_safe_container_url(url))
      return failure("AWS_CONTAINER_CREDENTIALS_FULL_URI must use https:// or a loopback address");
    constexpr const char* kFile = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
    TRY_ASSIGN(token, variable(kFile).empty() ? variable("AWS_CONTAINER_AUTHORIZATION_TOKEN")
                                              : token_in(kFile));
    if (token.contains('\r') || token.contains('\n')) return failure("its token has a line break");
    // libcurl omits a header that has no value.
    return credentials_from({.url = url, .header = "Authorization: " + token});
  }

  Result<S3Credentials> from_instance() {
    source_ = "the instance metadata service";
    if (equal_ignoring_case(variable("AWS_EC2_METADATA_DISABLED"), "true"))
      return failure("AWS_EC2_METADATA_DISABLED is set");
    const bool ipv6 =
        equal_ignoring_case(variable("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"), "ipv6");
    const char* const standard = ipv6 ? "http://[fd00:ec2::254]" : "http://169.254.169.254";
    const std::string host(
        strip_right(variable("AWS_EC2_METADATA_SERVICE_ENDPOINT", standard), "/"));
    TRY_ASSIGN(token, send({.method = "PUT",
                            .url = host + "/latest/api/token",
                            .header = "X-aws-ec2-metadata-token-ttl-seconds: 60"}));
    Request request{.url = host + "/latest/meta-data/iam/security-credentials/",
                    .header = "X-aws-ec2-metadata-token: " + token};
    TRY_ASSIGN(role, send(request));
    request.url += strip_right(role, "\r\n");
    return credentials_from(request);
  }

  // The names of the fields in the reply begin with `path`.
  Result<S3Credentials> credentials_from(const Request& request, const std::string& path = {}) {
    TRY_ASSIGN(text, send(request));
    const RoleReply reply = parse_role_reply(text);
    S3Credentials found{.key_id = reply.get(path + "AccessKeyId", ""),
                        .secret = reply.get(path + "SecretAccessKey", ""),
                        .session_token = reply.get(path + "SessionToken", reply.get("Token", ""))};
    const auto expires = parse_calendar_time(reply.get(path + "Expiration", ""));
    if (expires) found.expires = *expires;
    if (!found.key_id.empty() && !found.secret.empty()) return found;
    // The instance metadata service reports a role that EC2 may not assume with status 200.
    return failure(reply.get("Message", "its reply contains no key"), Errc::kUnavailable);
  }

  // Returns the body of a successful reply.
  Result<std::string> send(const Request& request) {
    const std::unique_ptr<CURL, void (*)(CURL*)> curl(curl_easy_init(), curl_easy_cleanup);
    const auto set = [&](CURLoption option, auto value) {
      CHECK(curl_easy_setopt(curl.get(), option, value) == CURLE_OK);
    };
    const std::unique_ptr<curl_slist, void (*)(curl_slist*)> header(
        curl_slist_append(nullptr, request.header.c_str()), curl_slist_free_all);
    set(CURLOPT_URL, request.url.c_str());
    set(CURLOPT_CUSTOMREQUEST, request.method);
    set(CURLOPT_HTTPHEADER, header.get());
    if (std::string_view(request.method) != "GET") set(CURLOPT_POSTFIELDS, request.form.c_str());
    if (request.form.empty()) {
      // The address is local to this host. A proxy would return the role of its own host.
      set(CURLOPT_NOPROXY, "*");
      set(CURLOPT_CONNECTTIMEOUT, 2L);
    }
    if (!options_.authorities.empty()) set(CURLOPT_CAINFO, options_.authorities.c_str());
    set(CURLOPT_NOSIGNAL, 1L);
    set(CURLOPT_TIMEOUT, 10L);
    set(CURLOPT_NOPROGRESS, 0L);
    set(CURLOPT_XFERINFODATA, this);
    set(
        CURLOPT_XFERINFOFUNCTION, +[](void* self, curl_off_t, curl_off_t, curl_off_t, curl_off_t) {
          return static_cast<RoleClient*>(self)->stop_ ? 1 : 0;
        });
    std::string body;
    set(CURLOPT_WRITEDATA, &body);
    set(
        CURLOPT_WRITEFUNCTION, +[](char* data, std::size_t, std::size_t size, void* into) {
          const std::string& text = static_cast<std::string*>(into)->append(data, size);
          return text.size() > kRoleReplyBytesMax ? 0 : size;
        });
    const CURLcode ended = curl_easy_perform(curl.get());
    if (stop_) return fail(Errc::kCancelled, "interrupted");
    if (ended != CURLE_OK) return failure(curl_easy_strerror(ended), Errc::kUnavailable);
    replied_ = true;
    long status = 0;
    CHECK(curl_easy_getinfo(curl.get(), CURLINFO_RESPONSE_CODE, &status) == CURLE_OK);
    if (status == 200) return body;
    const RoleReply reply = parse_role_reply(body);
    const std::string code = reply.get("ErrorResponse.Error.Code", "");
    // STS also calls a token invalid if it could not fetch the provider's keys (aws/aws-cli#7194).
    const bool is_transient = status >= 500 || status == 429 || code == "Throttling" ||
                              code == "IDPCommunicationError" || code == "InvalidIdentityToken";
    const std::string message = reply.get("ErrorResponse.Error.Message", reply.get("message", ""));
    return failure(
        fmt::format("{}{}{}", code.empty() ? fmt::format("HTTP status {}", status) : code,
                    message.empty() ? "" : ": ", message),
        is_transient ? Errc::kUnavailable : Errc::kPermissionDenied);
  }

  const RoleOptions& options_;
  const std::atomic<bool>& stop_;
  // For messages.
  std::string source_;
  bool replied_ = false;
};

}  // namespace

Result<S3Credentials> fetch_role_credentials(const RoleOptions& options,
                                             const std::atomic<bool>& stop) {
  return RoleClient(options, stop).fetch();
}

}  // namespace lignum::storage
