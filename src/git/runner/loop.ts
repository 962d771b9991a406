/**
 * The runner's main process. It only reads, and starts a child process for each run, so that a commit's memory is
 * returned afterwards and no commit can end the polling.
 */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CONFIGMAPS } from '../../api/resource.js';
import { SETTINGS, settingsIn, type GitSettings } from '../../api/skein/git-sources.js';
import type { Clock } from '../../base/clock.js';
import { printable } from '../../base/printable.js';
import { sameJson } from '../../base/same-json.js';
import { keepAllocatorToItself, restartFrugal, saveMemory } from '../../platform/host/frugal-memory.js';
import type { GitSource } from '../source.js';
import { failureText, type Process } from './context.js';
import { RunProcess } from './crashes.js';
import { hashOf, isDue, ownSource, pauseMs, poll } from './poll.js';

const RETRY_MS = 2_000;

/** Resolves when the settings are no longer these. Rejects if the watch fails. */
async function changeOf({ client, namespace }: GitSource, settings: GitSettings, signal: AbortSignal): Promise<void> {
  for await (const event of client.watch(CONFIGMAPS, { namespace, fieldSelector: `metadata.name=${SETTINGS}`, signal }))
    if (event.type !== 'BOOKMARK' && !sameJson(settingsIn(event.object), settings)) return;
}

async function turn(source: GitSource, child: RunProcess, clock: Clock): Promise<void> {
  const settings = await source.settings();
  const status = await source.status();
  const keys = await source.keys();
  const ended = new AbortController();
  const changed = changeOf(source, settings, ended.signal);
  const next = Promise.race([changed, clock.sleep(pauseMs(settings, status, clock.nowMs()), ended.signal)]);
  // A failure is thrown below, after the run.
  next.catch(() => undefined);
  const hasMoved = async () => hashOf(await poll(settings, status, keys, clock)) !== status.seen;
  const isNeeded = child.wasKilled || isDue(settings, status, clock.nowMs());
  try {
    // A request does not wait for a server that hangs.
    if (!settings.isPaused && (isNeeded || (await Promise.race([hasMoved(), changed])))) await child.run();
    await next;
  } finally {
    ended.abort();
  }
}

export async function loop(name: string, context: Process): Promise<never> {
  // This process mostly waits, as a witness does.
  restartFrugal();
  saveMemory();
  keepAllocatorToItself();
  const child = new RunProcess([process.argv[1] ?? '', 'git', 'runner', name, '--once'], join(tmpdir(), 'running'));
  // The first process of a container ignores the signals that it does not handle.
  context.onInterrupt?.(() => {
    child.forget();
    process.exit(0);
  });
  for (;;) {
    // A new client reads the cluster's CA again, which may have been rotated.
    const source = ownSource(name, context);
    try {
      await turn(source, child, context.clock);
    } catch (error) {
      context.stderr.write(`error: ${printable(failureText(error))}\n`);
      await context.clock.sleep(RETRY_MS);
    } finally {
      source.client.close();
    }
  }
}
