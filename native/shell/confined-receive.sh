#!/bin/sh
# confined-receive.sh DIRECTORY MOUNT_POINT [--check]
# Runs `btrfs receive` into DIRECTORY through a mount on which symbolic links and device files lead nowhere. It must be started in a mount
# namespace of its own. btrfs finds a parent snapshot by the mount's root, so the whole file system is bound at the empty MOUNT_POINT.
set -e
into=$(realpath "$1")
top=$(findmnt -n -f -o TARGET -T "$into")
mount --bind "$top" "$2"
mount -o remount,bind,nodev,nosymfollow "$2"
if ! findmnt -n -o OPTIONS -M "$2" | grep -q nosymfollow; then
  echo 'a journal, and a copy from a worker or a linked cluster, need Linux 5.10 and util-linux 2.38' >&2
  exit 1
fi
[ "${3:-}" = --check ] || exec btrfs receive -q -e "$2/${into#"$top"}"
