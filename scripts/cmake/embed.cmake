# Writes a C++ file that defines embedded_files(), with the contents of some files.
#
#   cmake -DOUTPUT=files.cc -DFILES=a.html,b.js -P embed.cmake
string(REPLACE "," ";" files "${FILES}")
set(entries)
foreach(file ${files})
  get_filename_component(name ${file} NAME)
  file(READ ${file} hex HEX)
  string(REGEX REPLACE "(..)" "\\\\x\\1" escaped "${hex}")
  string(APPEND entries "      {\"${name}\", \"${escaped}\"sv},\n")
endforeach()
file(WRITE ${OUTPUT} "#include \"router/api/embedded_files.h\"

const std::map<std::string_view, std::string_view>& segue::router::api::embedded_files() {
  using namespace std::string_view_literals;
  static const std::map<std::string_view, std::string_view> kFiles = {
${entries}  };
  return kFiles;
}
")
