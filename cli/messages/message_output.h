#pragma once

#include <string>

#include "cli/args/options.h"
#include "cli/terminal/console.h"
#include "segue/delivery.h"

namespace segue::cli {

/// The output format of `consume`, `get` and `request`.
class MessageOutput {
 public:
  /// Adds the options --raw and --ndjson, with these help texts.
  void declare(OptionTable& options,
               std::string raw_help = "write the body without a trailing newline",
               std::string ndjson_help = "write a line of JSON");
  /// Prints a delivery from `queue`. By default that is the body and a newline. The newline is
  /// omitted if `publish --lines` recorded that the input line had none. See ndjson.h for --ndjson.
  /// Returns false once any write has failed.
  bool write(Console& console, const std::string& queue, const client::Delivery& delivery) const;

 private:
  bool raw_ = false;
  bool ndjson_ = false;
};

}  // namespace segue::cli
