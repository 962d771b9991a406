/**
 * What `skein upgrade` and `skein peer promote` ask of a worker. A peer forwards it to the kubelet port with an
 * administrator's certificate; the right to `nodes/proxy` is not enough.
 */
import { once } from 'node:events';
import type { Upgrades } from '../../../admin/upgrades.js';
import { badRequest } from '../../../api/errors.js';
import type { NodeHandlers } from '../../../client/node-calls/calls.js';
import { readUpTo } from '../../../client/node-calls/wire.js';

const MAX_TOKEN_BYTES = 16 * 1024;

export interface WorkerAdminDeps {
  readonly upgrades: Pick<Upgrades, 'state' | 'take'>;
  readonly promote: (token: string) => Promise<void>;
}

export interface WorkerAdmin {
  readonly handlers: NodeHandlers;
  /** Resolves when the requests in flight are answered. Both kinds end the agent, which must wait for that. */
  answered(): Promise<unknown>;
}

export function createWorkerAdmin({ upgrades, promote }: WorkerAdminDeps): WorkerAdmin {
  const open = new Set<Promise<unknown>>();
  function track(signal: AbortSignal): void {
    if (signal.aborted) return;
    const closed: Promise<unknown> = once(signal, 'abort').then(() => open.delete(closed));
    open.add(closed);
  }
  const handlers: NodeHandlers = {
    'worker.upgradeState': () => upgrades.state(),
    'worker.upgrade'({ sha256, from }, { data, signal }) {
      track(signal);
      return upgrades.take(data, { hash: sha256, from });
    },
    async 'worker.promote'(_, { data, signal }) {
      track(signal);
      const token = await readUpTo(data, MAX_TOKEN_BYTES + 1);
      if (token.length > MAX_TOKEN_BYTES) throw badRequest('the token is too long');
      await promote(String(token));
      return { role: 'peer' };
    },
  };
  return { handlers, answered: () => Promise.all(open) };
}
