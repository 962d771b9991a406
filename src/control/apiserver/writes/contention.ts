/**
 * Repeats a write whose object changed while a webhook was called. As in Kubernetes, only the deadline of the request
 * ends that. The writes that have lost a race on this peer take turns, so that they do not outdate each other again.
 */
import { backoffMs } from '../../../base/backoff.js';
import type { Clock } from '../../../base/clock.js';
import { KeyedMutex } from '../../../base/keyed-mutex.js';
import type { Random } from '../../../base/random.js';
import { timeout } from '../../../api/errors.js';
import type { WriteReply } from '../../../store/object-store.js';
import type { WriteRequest } from './write-request.js';

/** kube-apiserver's limit for a write. */
const DEADLINE_MS = 34_000;
const ATTEMPTS_WITHOUT_PAUSE = 10;
const PAUSE = { baseMs: 5, maxMs: 100, jitter: 1 } as const;

export class Contention {
  private readonly turns = new KeyedMutex();

  constructor(private readonly deps: { readonly clock: Clock; readonly random: Random }) {}

  /** Calls `attempt` with 1, 2 and so on until it returns a reply. The reply after the deadline is a 504. */
  retry(request: WriteRequest, attempt: (count: number) => Promise<WriteReply | undefined>): Promise<WriteReply> {
    const { clock, random } = this.deps;
    const { id, group, resource, namespace, name } = request;
    const deadlineMs = clock.monotonicMs() + DEADLINE_MS;
    return this.turns.take(`${group}/${resource}/${namespace}/${name || id}`, async () => {
      for (let count = 1; clock.monotonicMs() < deadlineMs; count++) {
        const reply = await attempt(count);
        if (reply) return reply;
        if (count > ATTEMPTS_WITHOUT_PAUSE) await clock.sleep(backoffMs(count - ATTEMPTS_WITHOUT_PAUSE, PAUSE, random));
      }
      const error = timeout('Timeout: the object kept changing while webhooks were called');
      return { code: error.code, body: error.toStatus(), warnings: [] };
    });
  }
}
