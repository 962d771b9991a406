#!/bin/sh
# Makes this machine a peer of a skein cluster: unpacks the archive for it and runs `skein install` with the options given here.
#
#   sh install.sh [options of `skein install`]       such as --join TOKEN or --with-docker
#
# The archive (skein-VERSION-linux-ARCH.tar.gz) and SHA256SUMS lie beside this script; or they are fetched from the folder that
# SKEIN_URL names, in the version that SKEIN_VERSION names.
set -eu

die() { echo "install.sh: $*" >&2; exit 1; }

case $(uname -s)-$(uname -m) in
  Linux-x86_64) arch=amd64 ;;
  Linux-aarch64) arch=arm64 ;;
  *) die "skein runs on Linux on amd64 and arm64, this is $(uname -s) on $(uname -m)" ;;
esac
# The 32-bit Raspberry Pi OS runs on a 64-bit kernel.
[ "$(getconf LONG_BIT)" != 32 ] || die 'this system has 32 bits: install its 64-bit image'
[ "$(id -u)" = 0 ] || die 'installing needs root: run it with sudo'

work=$(mktemp -d)
# No file can be run where /tmp is mounted with noexec.
install -m 700 /dev/null "$work/trial"
[ -x "$work/trial" ] || { rm -r "$work"; mkdir -p /opt; work=$(mktemp -d /opt/skein-release.XXXXXX); }
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM

fetch() {
  if command -v curl >/dev/null; then curl -fsSL --retry 3 -o "$2" "$1"
  elif command -v wget >/dev/null; then wget -q -O "$2" "$1"
  else die 'needs curl or wget to fetch the archive; or put it beside this script'; fi || die "cannot fetch $1"
}

# Piped into a shell, this script lies nowhere.
beside=''
if [ -f "$0" ]; then beside=$(cd "$(dirname "$0")" && pwd); fi
archive=''
if [ -n "$beside" ]; then
  for file in "$beside"/skein-*-linux-"$arch".tar.gz; do
    [ -f "$file" ] || continue
    [ -z "$archive" ] || die "there is more than one archive in $beside: leave the one you want"
    archive=$file sums=$beside/SHA256SUMS
  done
fi
if [ -z "$archive" ]; then
  [ -n "${SKEIN_URL:-}" ] && [ -n "${SKEIN_VERSION:-}" ] ||
    die "no skein-VERSION-linux-$arch.tar.gz lies beside this script: put it there, or set SKEIN_URL and SKEIN_VERSION"
  archive=$work/skein-$SKEIN_VERSION-linux-$arch.tar.gz sums=$work/SHA256SUMS
  fetch "${SKEIN_URL%/}/$(basename "$archive")" "$archive"
  fetch "${SKEIN_URL%/}/SHA256SUMS" "$sums"
fi

[ -f "$sums" ] || die "there is no SHA256SUMS beside $archive: it says whether the archive is whole"
want=$(sed -n "s/^\([0-9a-f]\{64\}\)  $(basename "$archive")\$/\1/p" "$sums")
[ -n "$want" ] || die "SHA256SUMS does not know $(basename "$archive")"
[ "$(sha256sum "$archive" | cut -d' ' -f1)" = "$want" ] || die "$archive is damaged: its SHA-256 is not the one in SHA256SUMS"

mkdir "$work/tree"
tar -xzf "$archive" -C "$work/tree" --strip-components=1 || die "cannot unpack $archive"
"$work/tree/bin/skein" install "$@"
