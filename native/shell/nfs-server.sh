#!/bin/sh
# nfs-server.sh VOLUME EXPORT [ARGUMENT]...
# Binds the directory VOLUME to EXPORT and starts NFS-Ganesha. The caller provides a mount namespace of its own.
mount --bind -- "$1" "$2" || exit
shift 2
# With the system bus, this server would take the name of a Ganesha that the machine runs for itself.
DBUS_SYSTEM_BUS_ADDRESS=unix:path=/dev/null exec ganesha.nfsd "$@" >/dev/null
