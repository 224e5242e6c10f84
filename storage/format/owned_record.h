#pragma once

// An owning copy of a decoded record. A ReadRecord only points into its reader's buffer, so code
// that reorders records keeps these copies.

#include <cstddef>
#include <string>
#include <vector>

#include "storage/format/decoded_record.h"

namespace lignum {

// A ReadRecord together with the data that its views refer to.
class OwnedRecord {
 public:
  explicit OwnedRecord(const ReadRecord& record);

  // Returns the record, using `fields` as storage for its field list. The result is valid until
  // this object or `fields` is changed or moved.
  [[nodiscard]] ReadRecord view(std::vector<FieldView>& fields) const;
  // The approximate memory that the copy takes.
  [[nodiscard]] std::size_t bytes() const { return bytes_; }

 private:
  struct Field {
    std::string name;
    std::string value;
    bool null_value = false;
  };

  std::string stream_;
  std::string origin_;
  std::vector<std::byte> key_;
  std::vector<std::byte> value_;
  std::vector<Field> fields_;
  // Its views are stale; view() replaces them.
  ReadRecord record_;
  std::size_t bytes_ = 0;
};

}  // namespace lignum
