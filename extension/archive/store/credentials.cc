#include "extension/archive/store/credentials.h"

#include <algorithm>
#include <chrono>
#include <map>

#include "codec/base/text/json.h"
#include "codec/options/settings.h"
#include "extension/archive/settings/utc_time.h"
#include "extension/archive/store/aws_environment.h"
#include "extension/archive/store/http_client.h"
#include "extension/archive/store/store.h"
#include "extension/archive/store/url.h"
#include "extension/archive/store/whole_file.h"

namespace dqlite::extension::archive {
namespace {

constexpr size_t kMostCredentialBytes = 64 << 10;
// Short, because a request to the store waits for the renewal.
constexpr std::chrono::seconds kCredentialTimeout{5};
constexpr time_t kRenewalLeadS = 300;     // EC2 has the next key at least this long before the expiry
constexpr time_t kRenewalIntervalS = 60;  // of a key without an expiry

time_t renewal_time(const Credentials& credentials, time_t now) {
  const time_t left = credentials.expires - now;
  return now + (credentials.expires == 0 ? kRenewalIntervalS : std::max(left - kRenewalLeadS, left / 2));
}

// Returns 0 for a text that is no time. The key is then renewed like one without an expiry.
time_t expiry_time(const std::string& text) {
  const std::optional<UtcTime> time = parse_time(text);
  if (!time) return 0;
  return std::chrono::floor<std::chrono::seconds>(*time).time_since_epoch().count();
}

Result<Credentials> if_complete(const Credentials& credentials) {
  if (!credentials.id.empty() && !credentials.secret.empty() &&
      is_header_word(credentials.id + credentials.token))
    return credentials;
  return Status(Code::kRefused, "the access key is incomplete or malformed");
}

// The file is read for each request, because the platform replaces it.
Result<std::string> identity_token(const CredentialSource& source) {
  if (source.token_file.empty()) return source.token;
  const Result<Bytes> text = load_file(source.token_file, kMostCredentialBytes);
  if (!text) return Status(Code::kRefused, text.status().message());
  return std::string(codec::trimmed(as_text(*text)));
}

struct CredentialRequest {
  std::string method;
  std::string path{};  // after the path of the server's URL
  std::string header_name{};
  std::string header_value{};  // empty if there is no such header
  std::string body{};
};

// Returns the body of a successful response. `secret` is hidden in an error.
Result<std::string> ask_credential_server(const Settings& settings, const CredentialRequest& request,
                                          const std::string& secret, const Cancel& is_cancelled) {
  const Url& url = settings.credential_source.url;
  if (std::any_of(request.header_value.begin(), request.header_value.end(),
                  [](char c) { return c < ' ' || c > '~'; }))
    return Status(Code::kRefused, "the token contains a line break or a character that is not ASCII");
  std::string path = url.path;
  if (!request.path.empty() && path.ends_with('/')) path.pop_back();
  path += request.path;
  std::string head = formatted("{} {} HTTP/1.1\r\nhost: {}\r\nuser-agent: dqlite\r\n", request.method,
                               path.empty() ? "/" : path, url.authority);
  if (!request.header_value.empty()) head += request.header_name + ": " + request.header_value + "\r\n";
  if (request.method != "GET") head += "content-length: " + std::to_string(request.body.size()) + "\r\n";
  DQLITE_TRY_VALUE(const HttpResponse response,
                   HttpClient(url, settings, kCredentialTimeout)
                       .request(head + "\r\n", as_bytes(request.body), kMostCredentialBytes, is_cancelled));
  if (response.status == 200) return std::string(as_text(response.body));
  const S3Error error = parse_s3_error(as_text(response.body), {secret});
  return Status(is_temporary(response.status, error) ? Code::kIo : Code::kRefused,
                error_text(response.status, error));
}

// Version 2 of the metadata service: a session, the name of the role, and then its key.
Result<Credentials> fetch_instance_role(const Settings& settings, const Cancel& is_cancelled) {
  const CredentialRequest begin{"PUT", "/latest/api/token", "x-aws-ec2-metadata-token-ttl-seconds", "60"};
  DQLITE_TRY_VALUE(const std::string session, ask_credential_server(settings, begin, "", is_cancelled));
  CredentialRequest read{"GET", "/latest/meta-data/iam/security-credentials/", "x-aws-ec2-metadata-token",
                         std::string(codec::trimmed(session))};
  DQLITE_TRY_VALUE(const std::string roles,
                   ask_credential_server(settings, read, read.header_value, is_cancelled));
  const std::string_view role = codec::trimmed(roles);
  if (role.empty() || !is_header_word(role)) return Status(Code::kRefused, "the instance has no role");
  read.path += role;
  DQLITE_TRY_VALUE(const std::string json,
                   ask_credential_server(settings, read, read.header_value, is_cancelled));
  return parse_credentials_json(json);
}

}  // namespace

Result<Credentials> parse_credentials_json(std::string_view json) {
  std::map<std::string, std::string> members;
  if (const auto object = base::read_json_object(json)) {
    for (const auto& [name, value] : *object) members[name] = base::read_json_string(value).value_or("");
  }
  return if_complete({members["AccessKeyId"], members["SecretAccessKey"], members["Token"],
                      expiry_time(members["Expiration"])});
}

Result<Credentials> parse_credentials_xml(std::string_view xml) {
  std::map<std::string, std::string> members =
      xml_children(xml, "/AssumeRoleWithWebIdentityResponse/AssumeRoleWithWebIdentityResult/Credentials/");
  return if_complete({members["AccessKeyId"], members["SecretAccessKey"], members["SessionToken"],
                      expiry_time(members["Expiration"])});
}

Result<Credentials> CredentialProvider::get(time_t now, const Cancel& is_cancelled) {
  Credentials valid;
  {
    const MutexLock lock(mutex_);
    if (current_.expires == 0 || now < current_.expires) valid = current_;
    if (!valid.id.empty() && now < renew_at_) return valid;
    renew_at_ = renewal_time(valid, now);  // until then, other threads use the valid key
  }
  Result<Credentials> fresh = fetch(is_cancelled);
  if (fresh.status().code() == interrupted().code()) return fresh;
  if (!fresh && !valid.id.empty()) return valid;
  if (!fresh) return fresh.status().in("cannot get " + description());
  const MutexLock lock(mutex_);
  current_ = *fresh;
  renew_at_ = renewal_time(current_, now);
  return fresh;
}

bool CredentialProvider::discard(const Credentials& rejected) {
  const MutexLock lock(mutex_);
  if (current_.id == rejected.id && current_.token == rejected.token) current_ = {};
  return settings_.credential_source.kind != CredentialSource::Kind::kAccessKey;
}

std::string CredentialProvider::description() const {
  // In the order of CredentialSource::Kind.
  constexpr const char* kSources[] = {"id= or AWS_ACCESS_KEY_ID", "the AWS profile", "the web identity",
                                      "the container", "the instance role"};
  return std::string("the credentials of ") + kSources[static_cast<size_t>(settings_.credential_source.kind)];
}

Result<Credentials> CredentialProvider::fetch(const Cancel& is_cancelled) const {
  using Kind = CredentialSource::Kind;
  const CredentialSource& source = settings_.credential_source;
  if (source.kind == Kind::kAccessKey) return Credentials{settings_.id, settings_.secret, settings_.token};
  if (source.kind == Kind::kInstanceRole) return fetch_instance_role(settings_, is_cancelled);
  if (source.kind == Kind::kProfile) {
    Result<AwsSection> profile = read_aws_profile(source.profile);
    if (!profile) return profile.status();
    return if_complete({(*profile)["aws_access_key_id"], (*profile)["aws_secret_access_key"],
                        (*profile)["aws_session_token"]});
  }
  DQLITE_TRY_VALUE(const std::string token, identity_token(source));
  CredentialRequest request{"GET", "", "authorization", token};
  if (source.kind == Kind::kWebIdentity) {
    request = {"POST", "", "content-type", "application/x-www-form-urlencoded",
               "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=" + percent_encoded(source.role) +
                   "&RoleSessionName=" + percent_encoded(source.session) +
                   "&WebIdentityToken=" + percent_encoded(token)};
  }
  DQLITE_TRY_VALUE(const std::string body, ask_credential_server(settings_, request, token, is_cancelled));
  return source.kind == Kind::kWebIdentity ? parse_credentials_xml(body) : parse_credentials_json(body);
}

}  // namespace dqlite::extension::archive
