#!/bin/sh
# Runs the arguments until standard input closes, which happens when the agent exits or is killed.
"$@" </dev/null &
# Close our copy of standard output, so that the reader sees the end when the program exits.
exec >&-
read -r _
kill $! 2>/dev/null
