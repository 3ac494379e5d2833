// Wraps Protobuf's header of the same name in ThreadSanitizer builds. That header adds two members
// to MapFieldBase under the sanitizer, which breaks binary compatibility with the installed
// libprotobuf. Hiding the sanitizer macro keeps the two layouts equal.
#pragma once

// Include these first, so that they keep their sanitizer annotations.
#include <memory>
#include <string>

#pragma push_macro("__SANITIZE_THREAD__")
#undef __SANITIZE_THREAD__
#include_next <google/protobuf/map_field.h>
#pragma pop_macro("__SANITIZE_THREAD__")
