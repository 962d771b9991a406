#!/bin/sh
set -e
export PGDATA=/var/lib/postgresql/data
if [ ! -s $PGDATA/PG_VERSION ]; then
  initdb --auth=trust
  echo 'host all all all trust' >>$PGDATA/pg_hba.conf
  echo 'create table notes (id serial)' | postgres --single postgres
fi
exec postgres -k /tmp -c 'listen_addresses=*'
