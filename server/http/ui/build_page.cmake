# Writes the files of the web UI to the archive OUTPUT, which page.cc embeds. Each file is a line
# "PATH SHA-256 SIZE", followed by its text.
file(GLOB names RELATIVE ${CMAKE_CURRENT_LIST_DIR} ${CMAKE_CURRENT_LIST_DIR}/index.html
  ${CMAKE_CURRENT_LIST_DIR}/*/*.css ${CMAKE_CURRENT_LIST_DIR}/*/*.js ${CMAKE_CURRENT_LIST_DIR}/*/*.svg)
set(archive "")
foreach(name IN LISTS names)
  file(READ ${CMAKE_CURRENT_LIST_DIR}/${name} text)
  string(SHA256 hash "${text}")
  string(LENGTH "${text}" size)
  string(APPEND archive "${name} ${hash} ${size}\n${text}")
endforeach()
file(WRITE ${OUTPUT} "${archive}")
