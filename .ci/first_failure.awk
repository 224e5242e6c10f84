# Prints the first failure in a log as ":file:line:text", in characters that suit a test's name.
# With -v test=NAME, it reads only what ctest printed for that test. If it recognizes no failure, it
# prints the last line.

/Test +#[0-9]+: / && test != "" {
  if (inside) exit
  inside = index($0, ": " test " ") && /\*\*\*/
  sub(/.*\*\*\*/, "")
}
test != "" && !inside { next }
inside && /^ *Start +[0-9]+: |^[0-9]+% tests passed/ { exit }
NF { last = $0 }

# GoogleTest's explanation follows the location.
in_explanation {
  if (!NF || /^\[/) exit
  text = text " " $0
  next
}
/:[0-9]+: Failure$/ {
  place = $1
  in_explanation = 1
  next
}

# pytest prints the frames from the test inwards, and then the error after an "E".
/^[^ ]+\.py:[0-9]+: in / && place == "" { place = $1 }
/^E   / {
  text = substr($0, 5)
  exit
}

# Of a Python traceback, it keeps the line numbers in the outermost file that is ours.
/^Traceback / { in_traceback = 1; next }
in_traceback && /^  File "/ && !/\/lib\/python/ {
  split($0, parts, "\"")
  match(parts[3], /[0-9]+/)
  if (file == "") place = (file = parts[2]) ":"
  if (file == parts[2]) place = place substr(parts[3], RSTART, RLENGTH) ":"
}
in_traceback && /^[^ ]/ || /: (fatal |runtime )?error: |^SUMMARY: |^FAILED |^seed / {
  text = $0
  exit
}

END {
  name = place (text == "" ? last : text)
  sub(/^[^ :]*\//, "", name)
  gsub(/[^A-Za-z0-9.:=!-]+/, "_", name)
  print ":" substr(name, 1, 160)
}
