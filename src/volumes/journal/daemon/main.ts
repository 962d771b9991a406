/**
 * The daemon of one volume: it mounts the subvolume through FUSE, and logs what pods change. It exits when the mount
 * has gone, and at any unexpected error. btrfs then has every completed write, and no fsync succeeds any more.
 */
import { constants, fstatSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { systemClock as clock } from '../../../base/clock.js';
import { systemRandom as random } from '../../../base/random.js';
import { FILES, type DaemonMethods, type DaemonOptions } from '../contracts.js';
import { serveControl } from '../control.js';
import { announceStart } from '../process.js';
import { Daemon } from './daemon.js';
import { FileSystem } from './file-system.js';
import { Inodes } from './inodes.js';
import { Recorder } from './recorder.js';
import { AT_EMPTY_PATH, AT_FDCWD, call, checked, SYS, whenReadable } from './syscalls.js';

const OPEN_TREE_CLONE = 1;
const [MOUNT_ATTR_NODEV, MOUNT_ATTR_NOSYMFOLLOW] = [0x4, 0x200000];
const [PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP, PR_SET_IO_FLUSHER] = [28, 4, 57];
const [MS_NODEV, MS_NOATIME] = [4, 1024];

const latin1 = (path: string) => Buffer.from(path).toString('latin1');

/** The daemon works in a mount of its own, on which no link or device file leads out of the volume. */
function enter(subvolume: string): number {
  const tree = checked('opening the volume', call(SYS.open_tree, AT_FDCWD, latin1(subvolume), OPEN_TREE_CLONE));
  const attributes = Buffer.alloc(32);
  attributes.writeUInt32LE(MOUNT_ATTR_NODEV | MOUNT_ATTR_NOSYMFOLLOW);
  checked('confining the volume', call(SYS.mount_setattr, tree, '', AT_EMPTY_PATH, attributes, attributes.length));
  checked('entering the volume', call(SYS.fchdir, tree));
  checked('keeping capabilities', call(SYS.prctl, PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP));
  // Where it is allowed, this keeps the daemon from waiting for memory that only its own writes can free.
  call(SYS.prctl, PR_SET_IO_FLUSHER, 1);
  return openSync('.', 'r');
}

await announceStart(async (given: DaemonOptions) => {
  const options = { ...given, rootFd: enter(given.subvolume) };
  const device = openSync('/dev/fuse', constants.O_RDWR | constants.O_NONBLOCK);
  const inodes = new Inodes(options.rootFd);
  const recorder = new Recorder(inodes);
  const exit = () => process.exit(0);
  const stop = () => void daemon.stop().finally(exit);
  const files = new FileSystem({ clock, random, device, inodes, recorder, onUnmounted: stop });
  const onProgress = () => {
    files.wake();
    report();
  };
  const parts = { clock, recorder, root: inodes.root, options, onProgress, exit };
  const daemon: Daemon = new Daemon({ ...parts, device: fstatSync(options.rootFd).dev }, files);
  const report = await serveControl<DaemonMethods>(options.directory, {
    methods: daemon.methods,
    status: () => daemon.status,
    onLeft: () => daemon.resume(),
  });
  const settings = `fd=${device},rootmode=40000,user_id=0,group_id=0,allow_other,default_permissions`;
  const point = latin1(join(options.directory, FILES.mount));
  checked('mounting', call(SYS.mount, options.source, point, 'fuse.skein', MS_NODEV | MS_NOATIME, settings));
  checked(
    'watching /dev/fuse',
    whenReadable(device, () => files.receive()),
  );
  process.on('SIGTERM', stop);
});
