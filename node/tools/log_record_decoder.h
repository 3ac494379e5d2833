#pragma once

#include "storage/api/log_record.h"
#include "storage/check/log_content.h"
#include "storage/recovery/missing_messages.h"

namespace segue::node {

// These functions decode a shard's WAL record for the data check and repair tools. They tell their
// second argument which messages the record enqueues, settles or deletes. Malformed records are
// ignored.

void track_missing(const storage::ReplayedRecord& record, storage::MissingMessages& missing);
void track_content(const storage::ReplayedRecord& record, storage::LogContent& content);

}  // namespace segue::node
