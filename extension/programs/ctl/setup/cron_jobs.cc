#include "extension/programs/ctl/setup/cron_jobs.h"

#include <algorithm>
#include <filesystem>
#include <sstream>

#include "codec/base/io/posix_io.h"
#include "codec/base/io/small_file.h"
#include "codec/base/text/lists.h"
#include "extension/programs/ctl/setup/data_layout.h"
#include "extension/programs/ctl/setup/systemd.h"

namespace dqlite::ctl {
namespace {

enum class CronFormat : uint8_t {
  kSystemTable,  // each line names its user
  kUserTable,    // the file has the name of its user
  kScript,
};

constexpr std::pair<const char*, CronFormat> kCronDirectories[] = {
    {"/etc/cron.d/", CronFormat::kSystemTable},   {"/etc/cron.hourly/", CronFormat::kScript},
    {"/etc/cron.daily/", CronFormat::kScript},    {"/etc/cron.weekly/", CronFormat::kScript},
    {"/etc/cron.monthly/", CronFormat::kScript},  {"/etc/cron.yearly/", CronFormat::kScript},
    {"/var/spool/cron/", CronFormat::kUserTable}, {"/var/spool/cron/crontabs/", CronFormat::kUserTable}};
constexpr size_t kMaxCronFileSize = 1 << 20;

// cron ignores what editors and package managers leave behind.
bool is_ignored_by_cron(const std::string& name) {
  return name.starts_with('.') || name.ends_with('~') || name.contains(".dpkg-") || name.contains(".rpm");
}

bool has_dqlite_command(const std::string& text) {
  return text.contains("dqlite-ctl") || text.contains("dqlite-run");
}

class CronSearch {
 public:
  CronSearch(const Setup& setup, const std::vector<std::string>& package_files, std::string root)
      : setup_(setup), package_files_(package_files), root_(std::move(root)) {
    const std::optional<Account> account = account_in(setup.layout);
    if (account && account->uid != 0) user_ = account->user;
  }

  void examine(const std::string& path, CronFormat format);
  [[nodiscard]] const std::vector<std::string>& places() const { return places_; }

 private:
  [[nodiscard]] bool is_own_file(const std::string& path) const;
  [[nodiscard]] bool names_database(const std::string& text) const {
    return text.contains(setup_.options.value("database"));
  }
  [[nodiscard]] bool is_own_line(const std::string& line, const std::string& path, CronFormat format) const;

  const Setup& setup_;
  const std::vector<std::string>& package_files_;
  const std::string root_;
  std::string user_;  // empty for root, whose jobs may belong to anything
  std::vector<std::string> places_;
};

bool CronSearch::is_own_file(const std::string& path) const {
  const std::string& unit = setup_.service;
  const std::string name = unit.substr(0, std::min(unit.find('@'), unit.rfind('.')));
  return path.ends_with("/" + name) || std::ranges::contains(package_files_, path);
}

bool CronSearch::is_own_line(const std::string& line, const std::string& path, CronFormat format) const {
  constexpr size_t kTimeFields = 5;
  constexpr std::string_view kFirstCharacters = "0123456789*@";  // not those of a comment or a variable
  const std::vector<std::string> words = base::parts_of(line, " \t");
  if (words.empty() || !kFirstCharacters.contains(words[0][0])) return false;

  const size_t after_time = words[0].starts_with('@') ? 1 : kTimeFields;
  if (words.size() <= after_time) return false;

  std::string user = words[after_time];
  if (format == CronFormat::kUserTable) user = std::filesystem::path(path).filename();
  return user == user_ || is_own_file(path) || names_database(line);
}

void CronSearch::examine(const std::string& path, CronFormat format) {
  const std::string text =
      base::read_text_file(root_ + path, {.most_bytes = kMaxCronFileSize, .must_be_regular = true})
          .value_or("");
  if (format == CronFormat::kScript) {
    if (!text.empty() && (is_own_file(path) || names_database(text)) && !has_dqlite_command(text))
      places_.push_back(path);
    return;
  }

  std::istringstream lines(text);
  int number = 1;
  for (std::string line; std::getline(lines, line); number++) {
    if (is_own_line(line, path, format) && !has_dqlite_command(line))
      places_.emplace_back(path).append(":").append(std::to_string(number));
  }
}

}  // namespace

std::vector<std::string> package_files_of(const Service& service) {
  const std::string unit = service.property("FragmentPath");

  // A package may know its unit under /lib, and systemd under /usr/lib, or the reverse.
  const std::string pattern = "*/systemd/system/" + std::filesystem::path(unit).filename().string();
  const Result<std::string> owner = output_of_command({"dpkg-query", "--search", pattern});
  const Result<std::string> files =
      owner.is_ok() ? output_of_command({"dpkg-query", "--listfiles", owner->substr(0, owner->find(": "))})
                    : output_of_command({"rpm", "--query", "--list", "--file", unit});
  if (!files.is_ok()) return {};
  return base::parts_of(*files, "\n");
}

std::vector<std::string> cron_jobs_of(const Setup& setup, const std::vector<std::string>& package_files,
                                      const std::string& root) {
  CronSearch search(setup, package_files, root);
  search.examine("/etc/crontab", CronFormat::kSystemTable);
  for (const auto& [directory, format] : kCronDirectories) {
    std::vector<std::string> names = base::names_in(root + directory);
    std::ranges::sort(names);
    for (const std::string& name : names) {
      if (!is_ignored_by_cron(name)) search.examine(directory + name, format);
    }
  }
  return search.places();
}

}  // namespace dqlite::ctl
