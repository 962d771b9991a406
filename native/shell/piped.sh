#!/bin/sh
# piped.sh DIRECTORY SECONDS PROGRAM [ARGUMENT]...
# Runs a program in DIRECTORY at low priority, and deletes DIRECTORY afterwards. Standard input has its environment, one NAME=VALUE a
# line. The named pipes .in and .out in DIRECTORY, where they exist, are its input and output. After SECONDS or a SIGTERM it gets SIGINT,
# and SIGKILL 10 s later. All of this also holds when the agent is killed meanwhile.
skein_directory=$1 skein_seconds=$2 skein_pid=''
shift 2
trap 'rm -rf -- "$skein_directory"' EXIT
trap '[ -z "$skein_pid" ] || { kill -ALRM "$skein_pid"; wait "$skein_pid"; }; exit 124' TERM
cd "$skein_directory" || exit 125
command -v "$1" >/dev/null 2>&1 || exit 127
while IFS= read -r skein_line; do export "${skein_line?}"; done
if [ -p .out ]; then exec >.out; fi
if [ -p .in ]; then exec 3<.in; else exec 3</dev/null; fi
nice -n 10 timeout --foreground -s INT -k 10 "$skein_seconds" "$@" <&3 &
skein_pid=$!
wait "$skein_pid"
