// Preloaded into an agent. While `$SKEIN_TEST_INJECTED/PATH` exists, the agent reads it in place of the kernel's PATH.
// Files of other names in that directory switch faults on.
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';

const folder = process.env.SKEIN_TEST_INJECTED;
const { existsSync, readFileSync, readdirSync, watch } = fs;
const has = (name) => existsSync(`${folder}/${name}`);

/** A value that breaks whatever code uses it. */
const bug = () =>
  new Proxy(
    {},
    {
      get() {
        throw new TypeError('injected bug');
      },
    },
  );

fs.readFileSync = (path, ...rest) => {
  if (path === '/proc/loadavg' && has('bug-in-eviction')) return bug();
  if (String(path).endsWith('/uevent') && has('on-sd-card')) return 'DEVNAME=mmcblk0p2\n';
  return readFileSync(String(path).startsWith('/proc/sys/') && has(path) ? folder + path : path, ...rest);
};
fs.readdirSync = (path, ...rest) =>
  String(path).endsWith('/skein') && has('bug-in-rule') ? bug() : readdirSync(path, ...rest);
fs.watch = (...args) => {
  if (has('proc/sys/fs/inotify/max_user_watches'))
    throw Object.assign(new Error('no watch is left'), { code: 'ENOSPC' });
  return watch(...args);
};
syncBuiltinESMExports();
