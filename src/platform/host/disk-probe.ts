/** Notices a disk that hangs or refuses writes, which an idle agent would otherwise not find out. */
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock } from '../../base/clock.js';
import { subscription, type Service } from '../../base/lifecycle.js';
import { errorText } from '../../base/log.js';

const PROBE_MS = 30_000;
const HANG_MS = 15_000;
/** The cause must fit into a heartbeat. */
const MAX_CAUSE_LENGTH = 120;

async function writeThrough(file: string): Promise<void> {
  await writeFile(file, '\n', { flush: true, mode: 0o600 });
  await rm(file);
}

/** At most one write is in progress, so a hanging disk holds one thread. Stopping does not wait for it. */
export function diskProbe(
  clock: Clock,
  directory: string,
  onChange: (cause: string | undefined) => void,
  write = writeThrough,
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
      cancel = clock.timer(HANG_MS, () => report(`A write to ${directory} has taken more than ${HANG_MS / 1000} s.`));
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
