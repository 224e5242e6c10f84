#include "cli/input/yaml_documents.h"

#include <yaml-cpp/anchor.h>
#include <yaml-cpp/eventhandler.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <sstream>
#include <string>
#include <vector>

namespace lignum::cli {

namespace {

struct YamlPositions final : YAML::EventHandler {
  // NOLINTBEGIN(readability-named-parameter): most are unused
  void OnDocumentStart(const YAML::Mark& at) override { last_document = at; }
  void OnDocumentEnd() override {}
  void OnNull(const YAML::Mark&, YAML::anchor_t) override {}
  void OnAlias(const YAML::Mark&, YAML::anchor_t) override {}
  void OnScalar(const YAML::Mark& at, const std::string&, YAML::anchor_t,
                const std::string&) override {
    last_scalar = at;
  }
  void OnSequenceStart(const YAML::Mark&, const std::string&, YAML::anchor_t,
                       YAML::EmitterStyle::value) override {}
  void OnSequenceEnd() override {}
  void OnMapStart(const YAML::Mark&, const std::string&, YAML::anchor_t,
                  YAML::EmitterStyle::value) override {}
  void OnMapEnd() override {}
  // NOLINTEND(readability-named-parameter)

  YAML::Mark last_document, last_scalar;
};

// Returns the position of the last scalar. yaml-cpp takes a comma outside brackets for an endless
// series of empty documents, so that YAML::LoadAll() would exhaust the memory.
YAML::Mark scan_yaml(const std::string& text) {
  std::istringstream input(text);
  YAML::Parser parser(input);
  YamlPositions positions;
  for (auto lines = std::ranges::count(text, '\n') + 2; lines > 0; --lines) {
    if (!parser.HandleNextDocument(positions)) return positions.last_scalar;
  }
  throw YAML::ParserException(positions.last_document, "a stray ','");
}

}  // namespace

std::vector<YAML::Node> load_yaml_documents(const std::string& text) {
  const YAML::Mark last_scalar = scan_yaml(text);
  // yaml-cpp notices an open quote only if the text ends in the middle of a line. Otherwise the
  // rest of the file becomes one value, and --prune would delete the objects in it.
  try {
    scan_yaml(text + "\n#");
  } catch (const YAML::ParserException& error) {
    // The added bytes can cause other errors in a file that has UTF-16.
    if (error.msg == YAML::ErrorMsg::EOF_IN_SCALAR)
      throw YAML::ParserException(last_scalar, "the quote is never closed");
  }
  return YAML::LoadAll(text);
}

}  // namespace lignum::cli
