#pragma once

// Guesses the label service_name for Loki and OTLP records that lack it, as Loki 3 does with the
// default of its setting discover_service_name. Dashboards and alerts rely on that label.
//
// A decoder only chooses the field to copy. The copy is added after the record's fingerprint and
// batch are determined, so that a node of version 1.0 recognizes a retry. It is added before the
// ingest rules run, so that their filters select the same records as a search does.
//
// Pure. https://grafana.com/docs/loki/latest/get-started/labels/

#include <cstddef>
#include <optional>
#include <span>
#include <string_view>

#include "net/client/client.h"

namespace lignum::server::http {

class ServiceGuess {
 public:
  // Adds nothing to a record.
  ServiceGuess() = default;
  // For the lines of a Loki stream.
  [[nodiscard]] static ServiceGuess from_labels(std::span<const Field> labels);
  // For the records of an OpenTelemetry resource.
  [[nodiscard]] static ServiceGuess from_resource(std::span<const Field> attributes);

  // The most that add_to() adds to the names and values of the record's fields.
  [[nodiscard]] std::size_t bytes_for(const Record& record) const;
  // Appends the field, unless the record names its service or has no space for it. It never makes
  // a record need parts.
  void add_to(Record& record);
  // True once add_to() has appended the field.
  [[nodiscard]] bool is_added() const { return is_added_; }
  // Removes the added field if ingest rules have hidden its source, which it would reveal.
  // `guessed` is its value before the rules.
  void remove_if_hidden(std::string_view guessed, Record& record) const;

 private:
  explicit ServiceGuess(const char* source) : source_(source) {}

  // Returns nothing if the record needs no guess. The view may point into `record`.
  [[nodiscard]] std::optional<std::string_view> value_for(const Record& record) const;

  // The name of the field to copy, as a literal. It is empty if the service is unknown.
  const char* source_ = nullptr;
  bool is_added_ = false;
};

}  // namespace lignum::server::http
