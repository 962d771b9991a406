/** Asks a machine whether anything listens at an address. */
import { connect } from 'node:net';
import type { Clock } from '../../base/clock.js';
import { parseHostPort } from './address.js';

/**
 * `open`: the connection is accepted; `refused`: the machine answers that nothing listens; `silent`: no answer, or no
 * route.
 */
export type ProbeResult = 'open' | 'refused' | 'silent';

/** What arrived while this process had no CPU is read before an answer counts as missing, in milliseconds. */
const READ_FIRST_MS = 20;

export function probeTcp(clock: Clock, address: string, timeoutMs: number): Promise<ProbeResult> {
  const target = parseHostPort(address);
  if (!target) return Promise.resolve('silent');
  return new Promise((resolve) => {
    const socket = connect(target);
    const end = (result: ProbeResult) => {
      cancel();
      socket.destroy();
      resolve(result);
    };
    let cancel = clock.timer(timeoutMs, () => {
      cancel = clock.timer(READ_FIRST_MS, () => end('silent'));
    });
    socket.once('connect', () => end('open'));
    // A no-route error (EHOSTUNREACH and others) comes from a router, or from this machine itself.
    socket.on('error', (error: NodeJS.ErrnoException) => end(error.code === 'ECONNREFUSED' ? 'refused' : 'silent'));
  });
}

const LOOKS = 6;
const PAUSE_MS = 15;

/**
 * Whether a process is gone: every one of its addresses refuses. A dying process's connections may close before its
 * listener does, so this probes a few times, as long as `wanted` holds.
 */
export async function allRefuse(
  clock: Clock,
  addresses: readonly string[],
  timeoutMs: number,
  wanted: () => boolean,
): Promise<boolean> {
  for (let look = 0; look < LOOKS && addresses.length > 0; look++) {
    const results = await Promise.all(addresses.map((address) => probeTcp(clock, address, timeoutMs)));
    if (!wanted()) return false;
    if (results.every((result) => result === 'refused')) return true;
    await clock.sleep(PAUSE_MS);
  }
  return false;
}
