/**
 * Slows down the replacement of pods that kubelets reject. The scheduler often picks the same node again, so a
 * controller that replaces them at once makes dozens of failed pods a second. In memory: another peer that takes over
 * starts over.
 */
import { backoffMs } from '../../base/backoff.js';
import type { Clock } from '../../base/clock.js';
import { keyOf, type KubeObject } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';

const BACKOFF = { baseMs: 1_000, maxMs: 300_000 };

interface Rejections {
  /** How often new pods were rejected, however many at a time. */
  rounds: number;
  lastMs: number;
  hasCreatedSince: boolean;
  /** The owner's, when it last created pods. */
  version: string | undefined;
}

const isRejected = ({ status }: Pod) =>
  status?.phase === 'Failed' && status.reason !== undefined && !status.containerStatuses?.length;
const versionOf = ({ metadata }: KubeObject) => `${metadata.uid} ${metadata.generation}`;

export class RejectedPods {
  /**
   * Rejections by owner and member. A member is a pod's name if its replacement has the same name, and otherwise empty.
   */
  private readonly byOwner = new Map<string, Map<string, Rejections>>();

  constructor(private readonly clock: Clock) {}

  /** Called for every change of a pod that `owner`, a key, controls. */
  observe(owner: string, pod: Pod, previous: Pod | undefined, member = ''): void {
    if (!isRejected(pod) || !previous || isRejected(previous)) return;
    const nowMs = this.clock.monotonicMs();
    const members = this.byOwner.get(owner) ?? new Map<string, Rejections>();
    const before = members.get(member);
    const known = before && nowMs - before.lastMs < 2 * BACKOFF.maxMs ? before : undefined;
    if (known?.hasCreatedSince === false) return;
    const rounds = (known?.rounds ?? 0) + 1;
    members.set(member, { rounds, lastMs: nowMs, hasCreatedSince: false, version: known?.version });
    this.byOwner.set(owner, members);
  }

  /**
   * Milliseconds until the owner may create pods. The first replacement, and that after a change of the owner, does not
   * wait.
   */
  waitMs(owner: KubeObject, member = ''): number {
    const known = this.byOwner.get(keyOf(owner))?.get(member);
    if (!known || known.rounds < 2 || known.version !== versionOf(owner)) return 0;
    return Math.max(0, known.lastMs + backoffMs(known.rounds - 1, BACKOFF) - this.clock.monotonicMs());
  }

  creating(owner: KubeObject, member = ''): void {
    const known = this.byOwner.get(keyOf(owner))?.get(member);
    if (!known) return;
    if (known.version !== undefined && known.version !== versionOf(owner)) this.forget(keyOf(owner));
    else Object.assign(known, { hasCreatedSince: true, version: versionOf(owner) });
  }

  forget(owner: string): void {
    this.byOwner.delete(owner);
  }
}
