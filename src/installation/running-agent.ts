/**
 * Finds and stops an agent that systemd did not start. An agent is the process that has a certain file of its data
 * directory open for writing. Unlike a recorded process id, that cannot go stale, and a copy of the directory does not
 * lead to the original's agent.
 */
import { lstatSync, openSync, readdirSync, readFileSync, readlinkSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Clock } from '../base/clock.js';
import { fallBackOn } from '../base/expected-errors.js';

/** LevelDB locks this file in a peer or a witness. Child processes inherit the open file, but not the lock. */
const STORE_FILE = 'store/LOCK';
/** A worker has no store. */
const WORKER_FILE = 'worker.running';
const OPEN_FOR_WRITING = 0o200;
/** As long as systemd waits for the service. */
const STOP_MS = 60_000;
const POLL_MS = 200;

/** Processes end and close their files while they are examined. */
function unlessGone<T>(look: () => T, fallback: T): T {
  try {
    return look();
  } catch (error) {
    return fallBackOn(['ENOENT', 'ENOTDIR', 'ESRCH', 'EACCES', 'EPERM', 'ESTALE', 'ENAMETOOLONG'], fallback)(error);
  }
}

/** Lasts until this process ends. A full disk does not keep the worker from starting. */
export function markRunningWorker(dataDir: string, warn: (text: string) => void): void {
  try {
    openSync(join(dataDir, WORKER_FILE), 'a', 0o600);
  } catch (error) {
    warn(`\`skein reset\` can stop this agent only through systemd: ${(error as Error).message}`);
  }
}

function isAgentFile(descriptor: string, dataDir: string): boolean {
  // The name is compared first, because a stat of another program's file can hang.
  const target = readlinkSync(descriptor);
  const name = [STORE_FILE, WORKER_FILE].find((one) => target.endsWith(`/${one}`));
  if (name === undefined || !(lstatSync(descriptor).mode & OPEN_FOR_WRITING)) return false;
  if (name === STORE_FILE && !readFileSync(descriptor.replace('/fd/', '/fdinfo/'), 'utf8').includes('\nlock:'))
    return false;
  const [open, own] = [statSync(descriptor), statSync(join(dataDir, name))];
  return open.dev === own.dev && open.ino === own.ino;
}

/** A process that has ended has none, even before its parent has noticed. */
const descriptorsOf = (pid: number) =>
  unlessGone(() => readdirSync(`/proc/${pid}/fd`), []).map((fd) => `/proc/${pid}/fd/${fd}`);

/** Resolves with the ids of the processes that even SIGKILL did not end. */
export async function stopAgentsOf(clock: Clock, dataDir: string): Promise<readonly number[]> {
  let agents = readdirSync('/proc')
    .map(Number)
    .filter((pid) => pid > 0 && pid !== process.pid)
    .filter((pid) => descriptorsOf(pid).some((one) => unlessGone(() => isAgentFile(one, dataDir), false)));
  for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
    for (const pid of agents) unlessGone(() => process.kill(pid, signal), false);
    const deadlineMs = clock.monotonicMs() + STOP_MS;
    while (agents.length > 0 && clock.monotonicMs() < deadlineMs) {
      await clock.sleep(POLL_MS);
      agents = agents.filter((pid) => descriptorsOf(pid).length > 0);
    }
  }
  return agents;
}
