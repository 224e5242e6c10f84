# Writes the web page to OUTPUT: index.html, with the styles and scripts in place of the lines that
# name them. The server sends the page as one response.
file(READ ${CMAKE_CURRENT_LIST_DIR}/index.html page)
foreach(name app.css app.js pipelines.js start.js)
  set(placeholder "/* ${name} */\n")
  string(FIND "${page}" "${placeholder}" position)
  if(position EQUAL -1)
    message(FATAL_ERROR "index.html lacks the line /* ${name} */")
  endif()
  file(READ ${CMAKE_CURRENT_LIST_DIR}/${name} text)
  string(REPLACE "${placeholder}" "${text}" page "${page}")
endforeach()
file(WRITE ${OUTPUT} "${page}")
