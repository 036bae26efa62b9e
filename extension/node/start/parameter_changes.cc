#include "extension/node/start/parameter_changes.h"

#include <filesystem>
#include <optional>
#include <system_error>
#include <utility>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_names.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/url_secrets.h"
#include "codec/options/amounts.h"

namespace dqlite::extension {
namespace {

constexpr std::string_view kRestartRemedy =
    "stop all programs that use the node, and give the parameter to the first that starts";
constexpr std::string_view kTakeOverRemedy =
    "to apply it, stop the older processes that use the node, so that the process with this value takes over";

bool is_compared(const parameter::Declaration& declared) {
  for (const parameter::Declaration* other : {&parameter::kListen, &parameter::kTls, &parameter::kJoin,
                                              &parameter::kRestore, &parameter::kRestoreFrom}) {
    if (&declared == other) return false;
  }
  return declared.scope == parameter::Scope::kMember || declared.scope == parameter::Scope::kCluster;
}

std::string number_value(const parameter::Declaration& declared, int64_t amount) {
  if (declared.may_be_off && amount == 0) return "off";
  return codec::amount_text(static_cast<int>(amount), declared.measure);
}

std::string archive_value(const std::string& location) {
  return location.empty() ? "off" : location;
}

// The port 0 stands for the one that the node binds, which a user omits.
std::string advertise_value(const std::string& complete) {
  return complete.ends_with(":0") ? complete.substr(0, complete.rfind(':')) : complete;
}

std::optional<std::string> declared_value(const parameter::Declaration& declared,
                                          const codec::ParameterValues& values) {
  if (!values.text(declared)) return std::nullopt;
  if (declared.is_number()) return number_value(declared, values.amount_or_default(declared));
  if (declared.type == parameter::Type::kBoolean) return values.boolean(declared) == true ? "1" : "0";
  return values.text(declared);
}

std::optional<std::string> given_value(const parameter::Declaration& declared,
                                       const vfs::OpenParameters& parameters) {
  if (&declared == &parameter::kArchive) return parameters.archive.transform(archive_value);
  if (&declared == &parameter::kHttp) return parameters.http.transform(http_address);
  if (&declared == &parameter::kAdvertise)
    return parameters.advertise.transform(advertised_address).transform(advertise_value);

  // Any open applies subdirectories=1 at once.
  if (&declared == &parameter::kSubdirectories && parameters.values.boolean(declared) == true)
    return std::nullopt;
  return declared_value(declared, parameters.values);
}

std::string value_in(const NodeValues& values, std::string_view name) {
  const auto found = values.find(name);
  return found == values.end() ? "" : found->second;
}

NodeValues differing(NodeValues given, const NodeValues& running) {
  std::erase_if(given, [&](const auto& each) { return each.second == value_in(running, each.first); });
  return given;
}

// The process that takes over may be a forgotten shell, so it changes nothing that could lose data or cut the node off.
bool is_applied_by_takeover(std::string_view name, const std::string& given, const std::string& running) {
  if (name == parameter::kArchive.name) return given != "off";
  if (name == parameter::kVoters.name) return std::stoi(given) > std::stoi(running);
  return name != parameter::kOnDelete.name && name != parameter::kPlaintext.name &&
         name != parameter::kRole.name && name != parameter::kAdvertise.name;
}

// The status page shows warnings without a login.
std::string setting_text(std::string_view name, const std::string& value) {
  return std::string(name) + "=" + base::without_credentials(value);
}

void append_warnings(std::string& lines, const NodeValues& given, const NodeValues& running,
                     std::string_view remedy) {
  for (const auto& [name, value] : differing(given, running)) {
    const std::string present = value_in(running, name);
    std::string line = setting_text(name, value) + " has no effect, because the node is already running ";
    line += present.empty() ? "without it" : "with " + setting_text(name, present);
    base::append_item(lines, line.append("; ").append(remedy), "\n");
  }
}

}  // namespace

NodeValues given_values(const vfs::OpenParameters& parameters) {
  NodeValues values;
  for (const parameter::Declaration* declared : parameter::kAll) {
    if (!is_compared(*declared)) continue;
    if (std::optional<std::string> value = given_value(*declared, parameters))
      values.emplace(declared->name, std::move(*value));
  }
  return values;
}

NodeValues stored_values(const raft::Identity& identity, const RememberedParameters& remembered,
                         bool includes_subdirectories) {
  const std::string http = remembered.value("http");
  NodeValues values{{parameter::kAdvertise.name, advertise_value(remembered.value("advertise"))},
                    {parameter::kHttp.name, http.empty() ? "on" : http},
                    {parameter::kUrl.name, remembered.value("url")},
                    {parameter::kVoters.name, number_value(parameter::kVoters, identity.voters)},
                    {parameter::kGrace.name, number_value(parameter::kGrace, identity.grace_ms)},
                    {parameter::kFailureDomain.name, identity.failure_domain},
                    {parameter::kWeight.name, number_value(parameter::kWeight, identity.weight)},
                    {parameter::kSubdirectories.name, includes_subdirectories ? "1" : "0"},
                    {parameter::kArchive.name, archive_value(remembered.value(kArchiveParameter))}};
  if (identity.standbys != raft::Identity::kNoLimit)
    values.emplace(parameter::kStandbys.name, number_value(parameter::kStandbys, identity.standbys));

  const codec::ParameterValues kept = remembered.values();
  for (const parameter::Declaration* declared : parameter::kAll) {
    if (declared->storage == parameter::Storage::kAutomatic)
      values.emplace(declared->name,
                     declared_value(*declared, kept).value_or(codec::default_text(*declared)));
  }
  return values;
}

Result<NodeValues> read_stored_values(const std::string& directory) {
  const std::string node_directory = base::node_directory_in(directory);
  DQLITE_TRY_VALUE(const auto file, raft::IdentityFile::inspect(raft::posix_disk(), node_directory));
  DQLITE_TRY_VALUE(const RememberedParameters remembered, RememberedParameters::read(node_directory));
  return stored_values(file->identity(), remembered, base::includes_subdirectories(directory));
}

NodeValues running_values(NodeValues stored, int clients, bool allows_plaintext) {
  stored[parameter::kClients.name] = number_value(parameter::kClients, clients);
  stored[parameter::kPlaintext.name] = allows_plaintext ? "1" : "0";
  return stored;
}

std::string difference_warnings(const NodeValues& given, const NodeValues& running) {
  std::string lines;
  append_warnings(lines, given, running, kRestartRemedy);
  return lines;
}

Status check_other_archive(const vfs::OpenParameters& parameters, const NodeValues& running) {
  const std::string given = parameters.archive.value_or("");
  if (!given.starts_with('/') || given == value_in(running, parameter::kArchive.name)) return Status::ok();

  std::error_code failure;
  if (std::filesystem::exists(given, failure) || failure) return Status::ok();
  return {Code::kInvalid, "invalid archive=" + given +
                              ": it does not exist; name an existing directory, or a file of settings"};
}

void PendingParameters::note_first_open(const vfs::OpenParameters& parameters) {
  of_first_open_ = given_values(parameters);
  mistake_ = parameters.parameter_error;

  // A start with these parameters would end the unencrypted connections, so their user expects that.
  if (!parameters.tls.value_or("").empty()) of_first_open_.emplace(parameter::kPlaintext.name, "0");
}

void PendingParameters::note_later_open(const vfs::OpenParameters& parameters) {
  for (auto& [name, value] : given_values(parameters)) {
    const auto first = of_first_open_.find(name);
    if (first == of_first_open_.end() || first->second != value) of_later_opens_[name] = std::move(value);
  }
  if (!parameters.parameter_error.empty()) mistake_ = parameters.parameter_error;
}

void PendingParameters::forget_equal(const NodeValues& running) {
  of_first_open_ = differing(std::move(of_first_open_), running);
  of_later_opens_ = differing(std::move(of_later_opens_), running);
}

NodeValues PendingParameters::changes(const NodeValues& running) const {
  NodeValues applied = differing(of_first_open_, running);
  std::erase_if(applied, [&](const auto& each) {
    return !is_applied_by_takeover(each.first, each.second, value_in(running, each.first));
  });
  return applied;
}

std::string PendingParameters::warnings_apart_from(const NodeValues& excluded,
                                                   const NodeValues& running) const {
  NodeValues others = of_first_open_;
  std::erase_if(others, [&](const auto& each) { return excluded.contains(each.first); });

  std::string lines = mistake_;
  append_warnings(lines, others, running, kRestartRemedy);
  append_warnings(lines, of_later_opens_, running, kRestartRemedy);
  return lines;
}

std::string PendingParameters::warnings(const NodeValues& running, bool may_host) const {
  const NodeValues applied = may_host ? changes(running) : NodeValues();
  std::string lines = warnings_apart_from(applied, running);
  append_warnings(lines, applied, running, kTakeOverRemedy);
  return lines;
}

vfs::OpenParameters PendingParameters::with_changes(vfs::OpenParameters parameters,
                                                    const NodeValues& running) const {
  NodeValues afterwards = running;
  for (const auto& [name, value] : changes(running)) {
    afterwards[name] = value;
    parameters.values.set(*parameter::find(name), value);
    if (name == parameter::kUrl.name) parameters.url = value;
    if (name == parameter::kHttp.name) parameters.http = value;
    if (name == parameter::kArchive.name) parameters.archive = value;
  }

  parameters.parameter_error = warnings_apart_from({}, afterwards);
  return parameters;
}

vfs::OpenParameters PendingParameters::without_changes(vfs::OpenParameters parameters,
                                                       const NodeValues& running,
                                                       const Status& failure) const {
  const NodeValues failed = changes(running);
  const std::string settings =
      base::join(failed, ", ", [](const auto& each) { return setting_text(each.first, each.second); });

  parameters.parameter_error = warnings_apart_from(failed, running);
  base::append_item(parameters.parameter_error,
                    formatted("cannot apply {}: {}; the node runs with its former values, so correct that, "
                              "and restart the program",
                              settings, failure.message()),
                    "\n");
  return parameters;
}

}  // namespace dqlite::extension
