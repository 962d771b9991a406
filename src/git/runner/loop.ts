/**
 * The runner's main process. It only reads, and starts a child process for each run, so that a commit's memory is
 * returned afterwards and no commit can end the polling.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { CONFIGMAPS } from '../../api/resource.js';
import { SETTINGS, settingsIn, type GitSettings } from '../../api/skein/git-sources.js';
import type { Clock } from '../../base/clock.js';
import { printable } from '../../base/printable.js';
import { sameJson } from '../../base/same-json.js';
import { keepAllocatorToItself, restartFrugal, saveMemory } from '../../platform/host/frugal-memory.js';
import type { CliContext } from '../../cli/context.js';
import { describeFailure } from '../../cli/failure.js';
import type { GitSource } from '../source.js';
import { hashOf, isDue, ownSource, poll } from './poll.js';

const RETRY_MS = 2_000;

async function runChild(name: string, ...flags: string[]): Promise<void> {
  const child = spawn(process.execPath, [process.argv[1] ?? '', 'git', 'runner', name, '--once', ...flags], {
    stdio: 'inherit',
  });
  const [code, signal] = (await once(child, 'exit')) as [number | null, string | null];
  if (signal && flags.length === 0) return runChild(name, '--after-crash');
  if (code !== 0) throw new Error('the run was interrupted, and will be repeated');
}

/** Resolves when the settings are no longer these. Rejects if the watch fails. */
async function changeOf({ client, namespace }: GitSource, settings: GitSettings, signal: AbortSignal): Promise<void> {
  for await (const event of client.watch(CONFIGMAPS, { namespace, fieldSelector: `metadata.name=${SETTINGS}`, signal }))
    if (event.type !== 'BOOKMARK' && !sameJson(settingsIn(event.object), settings)) return;
}

async function turn(source: GitSource, clock: Clock): Promise<void> {
  const [settings, status, keys] = [await source.settings(), await source.status(), await source.keys()];
  const ended = new AbortController();
  const changed = changeOf(source, settings, ended.signal);
  const next = Promise.race([changed, clock.sleep(settings.intervalMs, ended.signal)]);
  // A failure is thrown below, after the run.
  next.catch(() => undefined);
  const hasMoved = async () => hashOf(await poll(settings, keys, clock)) !== status.seen;
  try {
    // A request does not wait for a server that hangs.
    if (!settings.isPaused && (isDue(settings, status, clock.nowMs()) || (await Promise.race([hasMoved(), changed]))))
      await runChild(source.name);
    await next;
  } finally {
    ended.abort();
  }
}

export async function loop(name: string, context: CliContext): Promise<never> {
  // This process mostly waits, as a witness does.
  restartFrugal();
  saveMemory();
  keepAllocatorToItself();
  // The first process of a container ignores the signals that it does not handle.
  context.onInterrupt?.(() => process.exit(0));
  for (;;) {
    // A new client reads the cluster's CA again, which may have been rotated.
    const source = ownSource(name, context);
    try {
      await turn(source, context.clock);
    } catch (error) {
      context.stderr.write(`${printable(describeFailure(error).text)}\n`);
      await context.clock.sleep(RETRY_MS);
    } finally {
      source.client.close();
    }
  }
}
