#!/bin/sh
set -e
export GITEA_WORK_DIR=/var/lib/postgresql HOME=/var/lib/postgresql USER=postgres
config=$GITEA_WORK_DIR/custom/conf/app.ini
if [ ! -s $config ]; then
  mkdir -p "$(dirname $config)"
  printf '%s\n' '[server]' 'OFFLINE_MODE = true' 'DISABLE_SSH = true' '[database]' 'DB_TYPE = sqlite3' \
    '[security]' 'INSTALL_LOCK = true' '[cron.update_checker]' 'ENABLED = false' >$config
  gitea migrate
  gitea admin user create --username team --password a-long-password --email team@example.com --must-change-password=false
fi
exec gitea web
