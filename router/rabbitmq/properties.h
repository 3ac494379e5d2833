#pragma once

// Converts between AMQP's property list (section 4.2.6.1) and Properties.
//
// Properties cannot represent everything, such as an empty property or the width of an integer
// header. Properties.amqp_encoding therefore keeps a property list with the original bytes of just
// those properties and headers. An original is used only while it still converts to the message's
// current value. So dead-lettering can edit headers, and a native client cannot forge a property.

#include <string>
#include <string_view>

#include "common/base/status.h"
#include "segue/v1/types.pb.h"

namespace segue::router::rabbitmq {

/// The type of a message whose body consists of the encoded sections of AMQP 1.0.
inline constexpr std::string_view kEncodedBodyType = "amqp-1.0";

/// Reads property flags and their values into `properties`, which must be empty. Fails as
/// read_value() does, and with PRECONDITION_FAILED for an empty or binary `expiration` and a
/// binary `user-id`.
Status read_properties(std::string_view list, v1::Properties& properties);

/// Appends the property flags and values, with the headers in name order. Omits strings that do not
/// fit a short string.
void append_properties(std::string& to, const v1::Properties& properties);

/// Returns the content of the table of headers that append_properties() writes.
std::string header_table(const v1::Properties& properties);
/// Returns true if the message has a priority, which may be 0.
bool has_priority(const v1::Properties& properties);
/// Adds the headers in the content of a valid table, and a priority of 0, with their original
/// bytes. Keeps the value of an existing header. Requires that `properties` has no amqp_encoding.
void add_exact_values(v1::Properties& properties, std::string_view table, bool zero_priority);

/// Adds a 64-bit integer header to a result of append_properties(), which must lack it. Returns the
/// position of the value's 8 bytes in `list`.
std::size_t append_integer_header(std::string& list, std::string_view name);

/// Removes a header together with its original bytes. Requires a result of read_properties().
void remove_header(v1::Properties& properties, const std::string& name);

/// Selects whether a message without headers has an empty table of headers, or none. Requires a
/// result of read_properties() that has no headers.
void set_empty_header_table(v1::Properties& properties, bool present);

}  // namespace segue::router::rabbitmq
