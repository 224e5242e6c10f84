#include "storage/format/owned_record.h"

#include <string>
#include <vector>

#include "storage/format/decoded_record.h"

namespace lignum {

OwnedRecord::OwnedRecord(const ReadRecord& record)
    : stream_(record.stream),
      origin_(record.origin),
      value_(record.value.begin(), record.value.end()),
      record_(record) {
  if (record.key) key_.assign(record.key->begin(), record.key->end());
  bytes_ = sizeof(OwnedRecord) + origin_.size() + key_.size() + value_.size();
  fields_.reserve(record.fields.size());
  for (const FieldView& field : record.fields) {
    fields_.push_back({.name = std::string(field.name),
                       .value = std::string(field.value),
                       .null_value = field.null_value});
    bytes_ += sizeof(Field) + field.name.size() + field.value.size();
  }
}

ReadRecord OwnedRecord::view(std::vector<FieldView>& fields) const {
  fields.clear();
  for (const Field& field : fields_) {
    fields.push_back({.name = field.name, .value = field.value, .null_value = field.null_value});
  }
  ReadRecord record = record_;
  record.stream = stream_;
  record.origin = origin_;
  if (record.key) record.key = key_;
  record.value = value_;
  record.fields = fields;
  return record;
}

}  // namespace lignum
