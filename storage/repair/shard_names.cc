#include "storage/repair/shard_names.h"

#include <charconv>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "storage/checkpoint/checkpoint_file.h"
#include "storage/directory/interrupted_repair.h"
#include "storage/segment/segment_files.h"

namespace segue::storage {

namespace {

class ShardNames {
 public:
  ShardNames(RepairWork& work, std::uint32_t shard_count)
      : work_(work), files_(work.files()), shard_count_(shard_count) {}

  Result<bool> run() {
    for (std::uint32_t shard = 0; shard < shard_count_; ++shard) {
      SEGUE_RETURN_IF_ERROR(read(shard));
    }
    SEGUE_RETURN_IF_ERROR(read_foreign());
    leave_those_alone();
    if (!can_place_all()) return false;
    SEGUE_RETURN_IF_ERROR(move_checkpoints());
    SEGUE_RETURN_IF_ERROR(move_doubles_aside());
    if (!places_.empty()) follow_displaced();
    SEGUE_RETURN_IF_ERROR(clear_places());
    SEGUE_RETURN_IF_ERROR(move_away());
    SEGUE_RETURN_IF_ERROR(move_home());
    return true;
  }

 private:
  std::string folder(std::uint32_t shard) const {
    return work_.path_of("shards/" + std::to_string(shard));
  }
  std::string between(std::uint32_t shard) const {
    return work_.path_of(kMovedShards) + "/" + std::to_string(shard);
  }

  std::string checkpoint_between(std::uint32_t shard) const {
    return work_.path_of(kMovedShards) + "/checkpoint-" + std::to_string(shard);
  }
  bool is_foreign(std::uint32_t shard) const { return shard >= shard_count_; }

  /// Folders under numbers that no shard of the node has.
  Status read_foreign() {
    const auto names = files_.list(work_.path_of("shards"));
    if (!names.is_ok()) {
      return names.status().code() == Code::kNotFound ? Status() : names.status();
    }
    for (const std::string& name : *names) {
      const auto number = shard_of_folder_name(name);
      if (!number || !is_foreign(number->value)) continue;
      SEGUE_RETURN_IF_ERROR(read(number->value));
      if (places_.contains(number->value) || alone_.contains(number->value)) continue;
      foreign_.insert(number->value);
    }
    return {};
  }

  /// What the folder's checkpoint says.
  Status read(std::uint32_t shard) {
    // An interrupted repair was moving it.
    if (!is_foreign(shard) &&
        (files_.exists(between(shard)) || files_.exists(checkpoint_between(shard)))) {
      taken_.insert(shard);
    }
    auto checkpoint = read_checkpoint(files_, folder(shard));
    if (!checkpoint.is_ok() && checkpoint.status().code() == Code::kCorruption) return {};
    if (!checkpoint.is_ok()) return checkpoint.status();
    if (!checkpoint->has_value()) return {};
    const std::uint32_t says = (*checkpoint)->shard.value;
    if (says == shard) {
      if (!is_foreign(shard)) taken_.insert(shard);
    } else if (says < shard_count_) {
      const std::int64_t more = more_here(**checkpoint, shard);
      if (more < 0) {
        alone_[shard] = says;
      } else {
        places_[shard] = says;
        if (more == 0) unsure_.insert(shard);
      }
    }
    return {};
  }

  /// How many more of the queues that it names are here than where its shard should be: none, or
  /// fewer, if it alone is in the wrong place.
  std::int64_t more_here(const Checkpoint& checkpoint, std::uint32_t shard) const {
    std::int64_t more_here = 0;
    for (const CheckpointQueue& queue : checkpoint.queues) {
      more_here += files_.exists(folder(shard) + "/queues/" + queue.directory);
      more_here -= files_.exists(folder(checkpoint.shard.value) + "/queues/" + queue.directory);
    }
    return more_here;
  }

  /// A checkpoint without queues changed places with one that has left its own.
  void leave_those_alone() {
    std::map<std::uint32_t, std::uint32_t> partners;
    for (const auto& [from, to] : places_) {
      if (unsure_.contains(from) && alone_.contains(to)) partners[from] = to;
    }
    for (const auto& [from, to] : partners) places_.erase(from);
    alone_.insert(partners.begin(), partners.end());
  }

  std::vector<std::string> queues_in(std::uint32_t shard) const {
    auto names = files_.list(folder(shard) + "/queues");
    if (!names.is_ok()) return {};  // none, or no directory
    std::erase_if(*names, [](const std::string& name) { return !queue_of_directory_name(name); });
    return std::move(*names);
  }

  /// Going on without a folder that may be needed would make its shard anew, without its messages.
  bool can_place_all() {
    bool all = true;
    for (const auto& [from, to] : places_) {
      if (!is_foreign(from) || taken_.contains(to) || places_.contains(to)) continue;
      if (queues_in(to).empty()) continue;
      all = false;
      work_.cannot(
          folder(from),
          "is the folder of shard " + std::to_string(to) + ", as its checkpoint says, but shards/" +
              std::to_string(to) +
              " has files of queues too, and no checkpoint of its own. Nothing of the node "
              "is repaired before one of the two is away. To go on with this one: move " +
              folder(to) + " out of the data directory; with the other one: move " + folder(from) +
              " out of it. Then run segue check --repair again");
    }
    const std::string places = places_without_folder();
    for (const std::uint32_t shard : foreign_) {
      const std::vector<std::string> queues = queues_in(shard);
      if (queues.empty() || places.empty()) continue;
      all = false;
      work_.cannot(folder(shard),
                   "is under a number that no shard of the node has (they have 0 to " +
                       std::to_string(shard_count_ - 1) +
                       "), and no checkpoint in it says which of them it is; queue '" +
                       queue_name_of_directory(queues.front()) +
                       "' is in it. Nothing of the node is repaired before it is away. If it is "
                       "that of a shard that has no folder (" +
                       places +
                       "): rename it to shards/N, N being that shard. If it is not needed: "
                       "move it out of the data directory. Then run segue check --repair again");
    }
    return all;
  }

  std::string places_without_folder() const {
    std::set<std::uint32_t> wanted = taken_;
    for (const auto& [from, to] : places_) wanted.insert(to);
    std::string text;
    for (std::uint32_t shard = 0; shard < shard_count_; ++shard) {
      if (wanted.contains(shard) || files_.exists(folder(shard))) continue;
      text += (text.empty() ? "" : ", ") + std::to_string(shard);
    }
    return text;
  }

  // ---- checkpoints that are alone in the wrong folder

  /// Those whose place is free, or becomes it by the same.
  void drop_checkpoints_without_place() {
    std::set<std::uint32_t> wanted = taken_;
    for (const auto& [from, to] : places_) wanted.insert(to);
    std::erase_if(alone_, [&](const auto& move) {
      return places_.contains(move.second) || !wanted.insert(move.second).second;
    });
    while (std::erase_if(alone_, [&](const auto& move) {
             return files_.exists(folder(move.second) + "/checkpoint") &&
                    !alone_.contains(move.second);
           }) > 0) {
    }
  }

  Status move_checkpoints() {
    drop_checkpoints_without_place();
    if (!alone_.empty()) {
      SEGUE_RETURN_IF_ERROR(files_.make_directories(work_.path_of(kMovedShards)));
      SEGUE_RETURN_IF_ERROR(files_.sync_directory(work_.directory()));
    }
    // If this is interrupted, those that are alone by their queues are found again; the others only
    // by these.
    for (const bool unsure : {true, false}) {
      for (const auto& [from, to] : alone_) {
        if (unsure_.contains(from) != unsure) continue;
        const std::string path = folder(from) + "/checkpoint";
        work_.done(path, "is the checkpoint of shard " + std::to_string(to) +
                             ", as it says itself: it is moved to shards/" + std::to_string(to));
        SEGUE_RETURN_IF_ERROR(files_.rename(path, checkpoint_between(to)));
        SEGUE_RETURN_IF_ERROR(files_.sync_directory(work_.path_of(kMovedShards)));
        SEGUE_RETURN_IF_ERROR(files_.sync_directory(folder(from)));
        taken_.insert(to);
      }
    }
    for (std::uint32_t shard = 0; shard < shard_count_; ++shard) {
      if (!files_.exists(checkpoint_between(shard))) continue;
      SEGUE_RETURN_IF_ERROR(
          files_.rename(checkpoint_between(shard), folder(shard) + "/checkpoint"));
      SEGUE_RETURN_IF_ERROR(files_.sync_directory(folder(shard)));
      SEGUE_RETURN_IF_ERROR(files_.sync_directory(work_.path_of(kMovedShards)));
    }
    return {};
  }

  // ---- folders

  /// Folders that say what another, in the right place, says too; or one that is moved there.
  Status move_doubles_aside() {
    for (auto at = places_.begin(); at != places_.end();) {
      if (taken_.insert(at->second).second) {
        ++at;
        continue;
      }
      RepairLoss loss;
      loss.more = !is_foreign(at->first);
      const std::string path = folder(at->first);
      std::string what = "is a copy of the folder of shard " + std::to_string(at->second) +
                         ", as its checkpoint says: it is moved to " + work_.folder();
      if (loss.more) {
        what += ". What shard " + std::to_string(at->first) +
                " had beside the log is lost, unless its folder is elsewhere";
      }
      work_.done(path, std::move(what), {}, loss);
      SEGUE_RETURN_IF_ERROR(work_.move_aside(path));
      at = places_.erase(at);
    }
    return {};
  }

  /// A folder without a checkpoint that tells, in a place that another one gets, goes where nobody
  /// else goes: along the chain of those that make room for each other.
  void follow_displaced() {
    std::map<std::uint32_t, std::uint32_t> came_from;
    for (const auto& [from, to] : places_) came_from[to] = from;
    for (const auto& [to, from] : came_from) {
      if (places_.contains(to) || !files_.exists(folder(to))) continue;
      std::uint32_t free = from;
      while (came_from.contains(free)) free = came_from[free];
      (is_foreign(free) ? cleared_ : displaced_)[to] = free;
    }
  }

  /// In the places of folders that were under foreign numbers: nothing of a queue is in them.
  Status clear_places() {
    for (const auto& [shard, from] : cleared_) {
      work_.done(folder(shard), "has no queue, and no checkpoint that tells of it, and shards/" +
                                    std::to_string(from) + " was moved away: it is moved to " +
                                    work_.folder());
      SEGUE_RETURN_IF_ERROR(work_.move_aside(folder(shard)));
    }
    return {};
  }

  /// Those that do not know their place themselves first: the others are found again if this is
  /// interrupted.
  Status move_away() {
    for (const auto* const moves : {&displaced_, &places_}) {
      for (const auto& [from, to] : *moves) {
        work_.done(folder(from), "is the folder of shard " + std::to_string(to) +
                                     (moves == &places_ ? ", as its checkpoint says"
                                                        : ", whose place it has left") +
                                     ": it is moved to shards/" + std::to_string(to));
      }
    }
    if (places_.empty()) return {};
    SEGUE_RETURN_IF_ERROR(files_.make_directories(work_.path_of(kMovedShards)));
    SEGUE_RETURN_IF_ERROR(files_.sync_directory(work_.directory()));
    for (const auto* const moves : {&displaced_, &places_}) {
      for (const auto& [from, to] : *moves) {
        SEGUE_RETURN_IF_ERROR(files_.rename(folder(from), between(to)));
        SEGUE_RETURN_IF_ERROR(files_.sync_directory(work_.path_of(kMovedShards)));
        SEGUE_RETURN_IF_ERROR(files_.sync_directory(work_.path_of("shards")));
      }
    }
    return {};
  }

  Status move_home() {
    const std::string moved = work_.path_of(kMovedShards);
    if (!files_.exists(moved)) return {};
    for (std::uint32_t shard = 0; shard < shard_count_; ++shard) {
      if (!files_.exists(between(shard))) continue;
      SEGUE_RETURN_IF_ERROR(files_.rename(between(shard), folder(shard)));
      SEGUE_RETURN_IF_ERROR(files_.sync_directory(work_.path_of("shards")));
      SEGUE_RETURN_IF_ERROR(files_.sync_directory(moved));
    }
    SEGUE_RETURN_IF_ERROR(files_.remove_directory(moved));
    return files_.sync_directory(work_.directory());
  }

  RepairWork& work_;
  FileSystem& files_;
  const std::uint32_t shard_count_;
  std::map<std::uint32_t, std::uint32_t> places_;     // where folders stand: what they say
  std::map<std::uint32_t, std::uint32_t> displaced_;  // the same of others: where they go
  std::map<std::uint32_t, std::uint32_t> cleared_;    // others, in whose place one comes back
  std::map<std::uint32_t, std::uint32_t> alone_;  // checkpoints without their folder: their shard
  std::set<std::uint32_t> foreign_;  // no shard's number, and no checkpoint that tells the shard
  std::set<std::uint32_t> unsure_;   // so it may be
  std::set<std::uint32_t> taken_;    // shards whose folder is known
};

}  // namespace

std::optional<ShardId> shard_of_folder_name(std::string_view name) {
  std::uint16_t number = 0;
  const auto [end, error] = std::from_chars(name.data(), name.data() + name.size(), number);
  if (error != std::errc() || std::to_string(number) != name) return {};
  return ShardId{number};
}

Result<bool> correct_shard_names(RepairWork& work, std::uint32_t shard_count) {
  return ShardNames(work, shard_count).run();
}

}  // namespace segue::storage
