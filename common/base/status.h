#pragma once

#include "segue/status.h"  // Status is in a public header because the storage API uses it

/// Declares `name` as the value of a Result, or returns its error from the enclosing function.
#define SEGUE_ASSIGN_OR_RETURN(name, ...)            \
  auto name##_result = (__VA_ARGS__);                \
  if (!name##_result) return name##_result.status(); \
  auto& name = *name##_result  // NOLINT(bugprone-macro-parentheses): a declaration
