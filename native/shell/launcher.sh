#!/bin/sh
# The start of the input of `sh -s DIRECTORY`, the shell that runs programs for the agent. Each further line is a call of `launch`
# with quoted words. The input ends with the agent, also when that is killed.
skein_directory=$1
trap 'rm -rf -- "$skein_directory"' EXIT

# launch ID INPUT PROGRAM [ARGUMENT]...
# Runs the program in the background with its output in DIRECTORY/ID.out and ID.err. Prints "ID missing", or "ID pid PID" and later
# "ID STATUS", followed by "output" when one of the files is not empty.
launch() {
  # The outer subshell exits at once: init reaps the inner one, and this shell keeps no list of jobs.
  (
    {
      skein_id=$1 skein_input=$2 skein_file=$skein_directory/$1
      shift 2
      command -v "$1" >/dev/null 2>&1 || { echo "$skein_id missing"; exit; }
      # With exec, the word is a program and never a builtin or a function.
      exec "$@" <"$skein_input" >"$skein_file.out" 2>"$skein_file.err" &
      echo "$skein_id pid $!"
      wait $!
      set -- $?
      if [ -s "$skein_file.out" ] || [ -s "$skein_file.err" ]; then echo "$skein_id $1 output"; else echo "$skein_id $1"; fi
    } &
  )
}
