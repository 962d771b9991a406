/**
 * Remembers which containers a shutdown has stopped. A program may exit with 0 on its stop signal, and that exit must
 * not pass for finished work: the container starts again, or its pod fails. The record is a file of the pod, because
 * the API may be out of reach until the next kubelet starts.
 */
import { isRecord } from '../../base/is-record.js';
import { errorText, type Logger } from '../../base/log.js';
import type { PodFiles } from '../../volumes/mounts/pod-volumes.js';
import type { Verdict } from './plan.js';
import type { PodState } from './pod-state.js';

const FILE = 'interrupted.json';

export class Interruptions {
  constructor(private readonly deps: { readonly volumes: Pick<PodFiles, 'read' | 'write'>; readonly log: Logger }) {}

  /** Reads what an earlier kubelet has recorded. */
  async adopt(state: PodState): Promise<void> {
    const { uid, pod, observed, removed } = state;
    if (state.interrupted || removed) return;
    const hasBegun = observed.sandboxes.length + observed.containers.length > 0 || pod.status?.startTime !== undefined;
    const { containers, verdict } = parse(hasBegun ? await this.deps.volumes.read(uid, FILE) : '');
    state.interrupted = containers;
    state.verdict ??= verdict;
  }

  /** Notes the containers that a suspension is about to stop. Returns true if they have to be saved first. */
  note(state: PodState): boolean {
    const { suspension, observed, interrupted = [], removed, pod } = state;
    if (!suspension || removed || pod.metadata.deletionTimestamp !== undefined) return false;
    const stopped = observed.containers.filter((one) => one.state === 'running' || interrupted.includes(one.id));
    if (!stopped.some((one) => one.state === 'running')) return false;
    const isNew = stopped.some(({ id }) => !interrupted.includes(id));
    state.interrupted = stopped.map(({ id }) => id);
    state.verdict ??= suspension.verdict;
    return isNew;
  }

  /** A full disk does not keep containers from stopping gracefully. */
  async save({ uid, interrupted, verdict }: PodState): Promise<void> {
    const text = JSON.stringify({ containers: interrupted, verdict });
    await this.deps.volumes.write(uid, FILE, text, 0o600, { flush: true }).catch((error: unknown) => {
      this.deps.log.warn('cannot record that the shutdown interrupts a pod', { uid, error: errorText(error) });
    });
  }
}

function parse(text: string): { readonly containers: readonly string[]; readonly verdict?: Verdict } {
  try {
    const { containers, verdict } = JSON.parse(text || '{}') as Record<string, unknown>;
    const ids = Array.isArray(containers) ? containers.filter((id) => typeof id === 'string') : [];
    const { reason, message, disruption } = isRecord(verdict) ? verdict : {};
    if (typeof reason !== 'string' || typeof message !== 'string') return { containers: ids };
    return { containers: ids, verdict: { reason, message, disruption: disruption === true } };
  } catch {
    return { containers: [] };
  }
}
