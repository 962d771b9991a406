#!/bin/sh
# Starts the agent, and goes back to the build before when a new one does not get ready. Written by `skein install`.
# It is installed outside the builds: a build that cannot start must not be in charge of its own rollback.

# Starts that a new build gets. The second is for a machine that lost power during the first.
max_tries=2
# How long a new build must keep running after it became ready.
probation_seconds=10

cd /opt/skein || exit 1
case ${1:-} in
  ready)
    # The agent is ready. Were it to end within these seconds, systemd would end this script too.
    [ -e trial ] || exit 0
    sleep "$probation_seconds"
    rm -f tries && rm -f trial
    exit 0 ;;
esac
if [ -e trial ]; then
  tries=$(cat tries 2>/dev/null)
  if [ "${tries:-0}" -ge "$max_tries" ]; then
    echo "$(basename "$(readlink current)") did not become ready in $max_tries starts: see journalctl -u skein" >failed
    ln -sfn "$(cat trial)" current.new && mv -T current.new current
    sync
    rm -f tries && rm -f trial
  else
    echo $((${tries:-0} + 1)) >tries
  fi
fi
# What V8 made of the program last time: a third of the work of a start. Gone with the build.
NODE_COMPILE_CACHE="$(readlink -f current)/cache"
export NODE_COMPILE_CACHE
exec /opt/skein/current/bin/skein agent --config /etc/skein/config.yaml
