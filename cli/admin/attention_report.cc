#include "cli/admin/attention_report.h"

#include <fmt/format.h>

#include "cli/terminal/table_output.h"
#include "common/text/enum_text.h"

namespace segue::cli {

std::string attention_text(const v1::ListAttentionOk& attention) {
  Table table({{"QUEUE"}, {"VHOST"}, {"CAUSE"}, {"DIAGNOSIS"}});
  for (const v1::AttentionQueue& queue : attention.queues()) {
    table.add({queue.name(), queue.vhost(),
               enum_text(v1::Diagnosis::Cause_Name(queue.diagnosis().cause())),
               queue.diagnosis().text()});
  }
  const std::uint64_t unlisted = attention.total() - attention.queues().size();
  std::string out = fmt::format("Queues that need attention: {}\n{}",
                                attention.total() == 0 ? "none" : grouped(attention.total()),
                                table.empty() ? "" : table.text());
  if (unlisted > 0) out += fmt::format("... and {} more; see the web console\n", grouped(unlisted));
  if (attention.unavailable() > 0)
    out += fmt::format("Not checked: {}\n", counted(attention.unavailable(), "unavailable queue"));
  if (attention.partial()) out += "The check was incomplete, so more queues may need attention.\n";
  return out;
}

}  // namespace segue::cli
