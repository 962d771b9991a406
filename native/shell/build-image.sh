#!/bin/sh
# Builds one image with Buildah, inside build-sandbox.sh. It talks to the agent on standard input and output, and logs to standard error.
# A file arrives as chunks, each after a line with its size, and ends with the size 0.
#
#   the agent sends                          the answer
#                                            started
#   the files of /etc, as a tar archive      ready
#   the context, as a tar archive
#   for each base image, a line ID NAME      present, or absent; then the agent sends it as `docker save` writes it
#   an empty line
#   the files of /run/input, as an archive   built, and the image as `docker save` writes it
set -eu
exec 4<&- 5>&1 1>&2
# Without this variable, Buildah would also read the settings that the machine has below /usr.
export CONTAINERS_CONF=/etc/containers/containers.conf PATH="/buildah/bin:$PATH"

receive() {
  while read -r size && [ "$size" != 0 ]; do dd bs="$size" count=1 iflag=fullblock status=none; done
  [ "$size" = 0 ]
}
# tar does not read the padding at the end.
unpack() { receive | { tar -x -p --no-same-owner --warning=no-timestamp -f - -C "$1" && cat >/dev/null; }; }

echo started >&5
unpack /etc
# Buildah looks for this program although it makes no networks here.
mkdir /run/helpers /run/input
ln -s /bin/false /run/helpers/netavark
rm -rf /build/work
mkdir -p /build/tmp /build/work/context
# Buildah keeps large files in /var/tmp. That exists only if the runtime lies there, which has to stay in its place.
if [ -d /var/tmp ]; then
  mkdir /build/work/tmp
  for path in /var/tmp/* /var/tmp/.[!.]*; do
    [ -e "$path" ] || continue
    if [ -d "$path" ]; then mkdir "/build/work${path#/var}"; else : >"/build/work${path#/var}"; fi
    mount --rbind "$path" "/build/work${path#/var}"
  done
  mount --rbind /build/work/tmp /var/tmp
else
  ln -s /build/tmp /var/tmp
fi
# A build that was stopped has left its containers, and its temporary files. Cache mounts lie among those.
find /build/tmp -mindepth 1 -maxdepth 1 ! -name 'buildah-cache*' -exec rm -rf {} +
buildah rm --all >/dev/null
echo ready >&5

cd /build/work
unpack context
if [ -d context/.contexts.skein ]; then mv context/.contexts.skein contexts; fi
while read -r id name && [ -n "$id" ]; do
  if buildah tag "localhost/base:$id" "$name" 2>/dev/null; then
    echo present >&5
    continue
  fi
  echo absent >&5
  receive >base.tar
  buildah tag "$(buildah pull --quiet docker-archive:base.tar)" "localhost/base:$id" "$name"
  rm base.tar
done

unpack /run/input
sh /run/input/build </dev/null 5>&-
rm -rf context contexts
echo built >&5
buildah push --quiet "$(cat image-id)" docker-archive:/dev/fd/1 5>&- | cat >&5
