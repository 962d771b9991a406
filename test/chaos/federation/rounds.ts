/** `scripts/chaos --federation`: the home of a site is lost in several ways, and gets the site back each time. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { Federation } from '../../e2e/harness/federation.js';
import { FIGURES } from '../../support/figures.js';
import { Drill, type Takeover } from './drill.js';
import type { Backend } from './shop.js';

/** The age that a Protection shows is that of its last checks. */
const LAG_TOLERANCE_MS = 5_000;
/** Rows are committed for so long before the fault, so that most are older than the lag. */
const WARM_UP_MS = 15_000;

export const ROUNDS = {
  power: 'all machines of the home lose power; the namespace is not exclusive',
  freeze: 'all agents of the home freeze, while its exclusive namespace goes on running',
  reboot: 'the home of an exclusive namespace loses power, and boots again without a network',
} as const;

export type Round = keyof typeof ROUNDS;

export interface RoundsOptions {
  readonly rounds: readonly Round[];
  /** Of each cluster. */
  readonly hosts: number;
  readonly backend: Backend;
  readonly patience: number;
  readonly log: (text: string) => void;
  readonly signal: AbortSignal;
}

export type RoundResult = Takeover & { readonly round: Round; readonly outageMs: number };

const seconds = (ms: number) => `${(ms / 1000).toFixed(1)} s`;

export function resultText({
  round,
  servingMs,
  shownLagMs,
  lostMs,
  missing,
  homeRanMs,
  outageMs,
}: RoundResult): string {
  return [
    `${round}: ${ROUNDS[round]}`,
    `  serving by name after   ${seconds(servingMs)}`,
    `  lag shown before        ${seconds(shownLagMs)}`,
    `  rows missing            ${missing.length}, from ${seconds(lostMs)} before the fault on; all are in the kept snapshot`,
    ...(round === 'freeze' ? [`  home's pods ended after ${seconds(homeRanMs)}`] : []),
    `  move back               no row lost, ${seconds(outageMs)} without service`,
  ].join('\n');
}

/** One line for each round in which the standby served too late. */
export function lateRounds(results: readonly RoundResult[], patience: number): string[] {
  const limitMs = FIGURES.takeover.limitMs * patience;
  return results
    .filter(({ servingMs }) => servingMs > limitMs)
    .map(
      ({ round, servingMs }) =>
        `FAILED ${round}: served after ${seconds(servingMs)}, and the limit is ${seconds(limitMs)}`,
    );
}

/** Rejects when a promise is broken, and then keeps the agents' logs. */
export async function runRounds({ rounds, hosts, backend, patience, log, signal }: RoundsOptions) {
  const federation = new Federation({ home: hosts, standby: hosts }, { witness: true });
  const { home } = federation.members;
  const drill = new Drill(federation, backend, 120_000 * patience);
  const results: RoundResult[] = [];

  async function play(): Promise<void> {
    await federation.open();
    await drill.open();
    for (const round of rounds) {
      if (results.length > 0) await drill.unprotect();
      await drill.protect({ exclusive: round !== 'power' });
      await sleep(WARM_UP_MS);
      log(`${round}: ${ROUNDS[round]}`);
      const takeover = await drill.loseHome(round === 'freeze' ? 'freeze' : 'power');
      const { lostMs, shownLagMs } = takeover;
      const loss = `rows from ${seconds(lostMs)} before the fault are missing; ${seconds(shownLagMs)} were shown`;
      assert.ok(lostMs <= shownLagMs + LAG_TOLERANCE_MS, loss);
      log(`the standby serves after ${seconds(takeover.servingMs)}; the home returns`);
      if (round === 'freeze') home.thaw();
      else await (round === 'reboot' ? drill.bootOffline() : home.powerOn());
      const move = await drill.moveBack();
      log('the site is back at its home');
      await drill.restoreUnsent(takeover.missing);
      results.push({ round, ...takeover, ...move });
    }
  }

  let isBroken = true;
  try {
    const interrupted = new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve()));
    await Promise.race([play(), interrupted]);
    isBroken = false;
    return results;
  } finally {
    await drill.close();
    await federation.close({ keepLogs: isBroken });
    if (isBroken) log(`logs of the agents: ${home.logDir}`);
  }
}
