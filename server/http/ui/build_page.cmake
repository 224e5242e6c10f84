# Writes the files of the web UI and the OpenAPI description to the archive OUTPUT, which page.cc
# embeds. Each file is a line "PATH SHA-256 SIZE", followed by its text. PATH is below server/http.
get_filename_component(http ${CMAKE_CURRENT_LIST_DIR} DIRECTORY)
file(GLOB names RELATIVE ${http} ${http}/openapi.yaml ${http}/ui/index.html
  ${http}/ui/*/*.css ${http}/ui/*/*.js ${http}/ui/*/*.svg)
set(archive "")
foreach(name IN LISTS names)
  file(READ ${http}/${name} text)
  string(SHA256 hash "${text}")
  string(LENGTH "${text}" size)
  string(APPEND archive "${name} ${hash} ${size}\n${text}")
endforeach()
file(WRITE ${OUTPUT} "${archive}")
