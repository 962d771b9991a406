/** Notices a disk that hangs or refuses writes, which an idle agent would otherwise not find out. */
import { constants } from 'node:fs';
import { open, rm, statfs } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Clock } from '../../base/clock.js';
import { subscription, type Service } from '../../base/lifecycle.js';
import { errorText } from '../../base/log.js';
import { watchProgress, type Gauge } from '../../base/progress.js';
import { diskProgress } from './disk-progress.js';

const PROBE_MS = 30_000;
const HANG_MS = 15_000;
/** The cause must fit into a heartbeat. */
const MAX_CAUSE_LENGTH = 120;

/** With less room than this, a write that needs a new block may fail. */
const LOW_BYTES = 64 * 2 ** 20;

/**
 * Overwrites one block, which costs the disk a quarter of what a new file does. That would also succeed on a full
 * disk, so the file is recreated when there is little room.
 */
async function writeThrough(file: string): Promise<void> {
  const { bavail, bsize, files, ffree } = await statfs(dirname(file));
  const isLow = bavail * bsize < LOW_BYTES || (files > 0 && ffree === 0);
  if (isLow) await rm(file, { force: true });
  const handle = await open(file, constants.O_WRONLY | constants.O_CREAT, 0o600);
  try {
    await handle.write('\n', 0);
    await handle.datasync();
  } finally {
    await handle.close();
  }
}

/**
 * At most one write is in progress, so a hanging disk holds one thread. Stopping does not wait for it. A disk that
 * completes other writes meanwhile is only slow.
 */
export function diskProbe(
  clock: Clock,
  directory: string,
  onChange: (cause: string | undefined) => void,
  write = writeThrough,
  gauge: Gauge = diskProgress(directory, 'writes'),
): Service {
  return subscription('disk-probe', () => {
    let isStopped = false;
    let reported: string | undefined;
    const report = (cause: string | undefined) => {
      if (cause !== reported) onChange(cause?.slice(0, MAX_CAUSE_LENGTH));
      reported = cause;
    };
    let cancel = clock.timer(0, () => void probe());
    async function probe(): Promise<void> {
      const onHang = () => report(`A write to ${directory} has taken more than ${HANG_MS / 1000} s.`);
      cancel = watchProgress(clock, { stallMs: HANG_MS, gauge }, onHang).end;
      const failure = await write(join(directory, 'disk-probe')).then(() => undefined, errorText);
      if (isStopped) return;
      cancel();
      report(failure);
      cancel = clock.timer(PROBE_MS, () => void probe());
    }
    return () => {
      isStopped = true;
      cancel();
    };
  });
}
