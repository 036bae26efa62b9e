#include "extension/archive/store/s3_xml.h"

#include <expat.h>

#include <algorithm>
#include <functional>
#include <memory>
#include <new>
#include <optional>
#include <utility>

#include "codec/base/utf8.h"
#include "extension/archive/store/texts.h"

namespace dqlite::extension::archive {
namespace {

constexpr size_t kMostXmlPathBytes = 256;
constexpr size_t kMostShownBytes = 300;
constexpr size_t kLongestShownWord = 39;  // a secret of AWS has 40 characters

// Calls `visit` at the end of each element, with a path such as "/Error/Code".
class XmlWalk {
 public:
  using Visit = std::function<void(const std::string& path, const std::string& text)>;

  explicit XmlWalk(Visit visit) : visit_(std::move(visit)) {}

  // Returns false if the document is malformed or refused.
  bool run(std::string_view xml) {
    XML_Parser parser = parser_.get();
    if (parser == nullptr) throw std::bad_alloc();
    XML_SetUserData(parser, this);
    XML_SetElementHandler(
        parser, [](void* self, const char* name, const char**) { step(self, &XmlWalk::begin, name); },
        [](void* self, const char* name) { step(self, &XmlWalk::end, name); });
    XML_SetCharacterDataHandler(parser, [](void* self, const char* text, int size) {
      step(self, &XmlWalk::add, {text, static_cast<size_t>(size)});
    });
    XML_SetStartDoctypeDeclHandler(parser, [](void* self, const char*, const char*, const char*, int) {
      static_cast<XmlWalk*>(self)->stop();
    });
    return XML_Parse(parser, xml.data(), static_cast<int>(xml.size()), XML_TRUE) == XML_STATUS_OK;
  }

 private:
  // No exception may pass through expat.
  static void step(void* self, void (XmlWalk::*handle)(std::string_view), std::string_view argument) {
    auto& walk = *static_cast<XmlWalk*>(self);
    try {
      (walk.*handle)(argument);
    } catch (const std::bad_alloc&) {
      walk.stop();
    }
  }

  void stop() { XML_StopParser(parser_.get(), XML_FALSE); }
  void begin(std::string_view name) {
    text_.clear();
    path_.append("/").append(name);
    if (path_.size() > kMostXmlPathBytes) stop();
  }
  void add(std::string_view text) { text_.append(text); }
  void end(std::string_view) {
    visit_(path_, std::exchange(text_, {}));
    path_.resize(std::min(path_.rfind('/'), path_.size()));
  }

  const std::unique_ptr<XML_ParserStruct, decltype(&XML_ParserFree)> parser_{XML_ParserCreate(nullptr),
                                                                             XML_ParserFree};
  const Visit visit_;
  std::string path_;
  std::string text_;
};

// Returns the words of `text` that may be shown.
std::string shown_words(std::string_view text, const std::vector<std::string>& secrets, size_t longest_word) {
  std::string shown;
  while (!text.empty() && shown.size() < kMostShownBytes) {
    const std::string_view word = text.substr(0, text.find_first_of(" \t\r\n"));
    size_t hidden = word.size() > longest_word ? word.size() : 0;
    for (const std::string& secret : secrets) {
      // A secret with spaces may reach beyond the word.
      const size_t at = text.substr(0, word.size() + secret.size()).find(secret);
      if (!secret.empty() && at < word.size()) hidden = std::max({hidden, word.size(), at + secret.size()});
    }
    if (!word.empty()) shown.append(shown.empty() ? "" : " ").append(hidden > 0 ? "[hidden]" : word);
    text.remove_prefix(std::max({hidden, word.size(), size_t{1}}));
  }
  return base::printable_utf8(shown);
}

}  // namespace

Result<ListingPage> parse_listing_page(std::string_view xml) {
  ListingPage page;
  std::string key;
  std::optional<uint64_t> size;
  std::string is_truncated;
  bool are_entries_whole = true;
  const bool is_xml = XmlWalk([&](const std::string& path, const std::string& text) {
                        if (path == "/ListBucketResult/IsTruncated") is_truncated = text;
                        if (path == "/ListBucketResult/NextContinuationToken") page.next_token = text;
                        if (path == "/ListBucketResult/Contents/Key") key = text;
                        if (path == "/ListBucketResult/Contents/Size") size = whole_number(text);
                        if (path != "/ListBucketResult/Contents") return;
                        are_entries_whole = are_entries_whole && !key.empty() && size;
                        page.entries.push_back({std::exchange(key, {}), std::exchange(size, {}).value_or(0)});
                      }).run(xml);
  if (is_truncated == "false") page.next_token.clear();
  if (is_xml && are_entries_whole &&
      (is_truncated == "false" || (is_truncated == "true" && !page.next_token.empty())))
    return page;
  return Status(
      Code::kIo,
      "the server's response is not a valid listing (ListObjectsV2); check that the URL has the form "
      "https://host/bucket/prefix");
}

S3Error parse_s3_error(std::string_view xml, const std::vector<std::string>& secrets) {
  S3Error error;
  const bool is_xml = XmlWalk([&](const std::string& path, const std::string& text) {
                        if (path == "/Error/Code") error.code = text;
                        if (path == "/Error/Message") error.message = text;
                      }).run(xml);
  if (!is_xml) return {};
  constexpr size_t kLongestCode = 63;  // a signature has 64 digits
  return {shown_words(error.code, secrets, kLongestCode),
          shown_words(error.message, secrets, kLongestShownWord)};
}

}  // namespace dqlite::extension::archive
