/**
 * One run of `skein chaos`: a canary is written steadily through all peers, and a fault is periodically injected into
 * one of them. The next fault waits until that peer is back: the aim is to show how a cluster handles the loss of a
 * machine, not to break it.
 */
import { poll, pollUntil } from '../../base/poll.js';
import { rfc3339, type Clock } from '../../base/clock.js';
import type { Random } from '../../base/random.js';
import { longestGapMs } from './gaps.js';
import type { Canary, SessionReport } from './canary.js';
import type { Blow, ChaosReport } from './report.js';
import { isServing, missingToWhole, pick, strike, type Action, type Target } from './targets.js';

export interface ChaosOptions {
  readonly actions: readonly Action[];
  readonly everyMs: number;
  readonly forMs: number;
  /** How long a cut or a pause lasts. */
  readonly downSeconds: number;
  /** The only peer to inject faults into. */
  readonly only?: string | undefined;
  readonly evenLast: boolean;
  /** Timeout for all peers to recover, in milliseconds. */
  readonly wholeWithinMs: number;
  /** Told what happens, a line at a time. */
  readonly say: (text: string) => void;
}

interface Deps {
  readonly clock: Clock;
  readonly random: Random;
}

const POLL_MS = 200;
/** A killed peer that answers still after this has been started again already, in milliseconds. */
const GONE_MS = 5_000;

interface Struck {
  readonly peer: string;
  readonly action: Action;
  readonly time: string;
  readonly fromMs: number;
  readonly toMs: number;
  readonly wholeMs: number | null;
}

/** Runs until the time is over or the signal aborts, then returns the findings. The canary must have been started. */
export async function runChaos(
  deps: Deps,
  targets: readonly Target[],
  canary: Canary,
  options: ChaosOptions,
  signal: AbortSignal,
): Promise<Pick<ChaosReport, 'blows' | 'notWhole'>> {
  const { clock, random } = deps;
  const eligible = targets.filter(({ name }) => options.only === undefined || name === options.only);
  const untilMs = clock.monotonicMs() + options.forMs;
  const struck: Struck[] = [];
  let notWhole: string | null = null;
  for (let nextMs = clock.monotonicMs() + Math.min(options.everyMs, 2_000); ; nextMs += options.everyMs) {
    const waitMs = Math.max(0, nextMs - clock.monotonicMs());
    if (clock.monotonicMs() + waitMs >= untilMs) break;
    await clock.sleep(waitMs, signal).catch(() => undefined);
    const victim = pick(eligible, random);
    const action = pick(options.actions, random);
    if (signal.aborted || !victim || !action) break;
    const one = await blow(deps, targets, victim, action, options, signal);
    struck.push(one);
    if (one.wholeMs === null) {
      notWhole = (await missingToWhole(targets)) ?? null;
      break;
    }
  }
  await clock.sleep(Math.max(0, Math.min(2_000, untilMs - clock.monotonicMs())), signal).catch(() => undefined);
  return { blows: struck.map((one) => blowReport(one, canary.reports)), notWhole };
}

async function blow(
  { clock }: Deps,
  targets: readonly Target[],
  victim: Target,
  action: Action,
  options: ChaosOptions,
  signal: AbortSignal,
): Promise<Struck> {
  const { say, downSeconds, evenLast, wholeWithinMs } = options;
  const time = rfc3339(clock.nowMs());
  const fromMs = clock.monotonicMs();
  say(`${time} ${action} ${victim.name}${action === 'kill' ? '' : ` for ${downSeconds} s`}`);
  await strike(victim, action, { seconds: downSeconds, evenLast });
  // Without this wait, the cluster would appear recovered before the fault was noticed.
  if (action === 'kill') await pollUntil(clock, POLL_MS / 4, GONE_MS, async () => !(await isServing(victim)));
  else await clock.sleep(downSeconds * 1000, signal).catch(() => undefined);
  const healedMs = action === 'kill' ? fromMs : clock.monotonicMs();
  const wholeMs = await poll(clock, POLL_MS, wholeWithinMs - (clock.monotonicMs() - healedMs), async (isLate) => {
    if (isLate() || signal.aborted) return null;
    return (await missingToWhole(targets)) === undefined ? Math.round(clock.monotonicMs() - healedMs) : undefined;
  });
  say(wholeMs === null ? '  not recovered' : `  recovered after ${(wholeMs / 1000).toFixed(2)} s`);
  return { peer: victim.name, action, time, fromMs, toMs: clock.monotonicMs(), wholeMs };
}

/** The blow's figures, from the writes through those that were not struck. With one peer: through that one. */
export function blowReport(
  { peer, action, time, fromMs, toMs, wholeMs }: Struck,
  sessions: readonly SessionReport[],
): Blow {
  const others = sessions.length === 1 ? sessions : sessions.filter((session) => session.peer !== peer);
  const gaps = others.map(({ acknowledgedAtMs }) => longestGapMs(acknowledgedAtMs, fromMs, toMs));
  const failures = others.flatMap(({ failedAtMs }) => failedAtMs.filter((atMs) => atMs >= fromMs && atMs <= toMs));
  return { peer, action, time, gapMs: Math.round(Math.max(0, ...gaps)), failed: failures.length, wholeMs };
}
