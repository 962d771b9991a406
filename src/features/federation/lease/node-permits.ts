/**
 * A node's side of fencing (see `api/federation/fencing.ts`): asks for permits and keeps their deadlines. It stops
 * nothing itself.
 *
 * Guarantee: a deadline is never later than {@link SITE_FENCE_MS} after the cluster's last accepted renewal was sent,
 * but for the grace of a namespace that becomes fenced while its pods run, which the home does not count on until this
 * node has acknowledged it.
 */
import type { Clock } from '../../../base/clock.js';
import type { Service } from '../../../base/lifecycle.js';
import { errorText, type Logger } from '../../../base/log.js';
import type { Metrics } from '../../../base/metrics.js';
import { uuid, type Random } from '../../../base/random.js';
import { isNotFound } from '../../../api/errors.js';
import {
  FENCED,
  FENCING_NAMESPACE,
  NO_DEADLINE,
  PERMIT_REQUEST,
  permitLeaseName,
  PERMITS,
  SITE_RENEW_MS,
  SITE_FENCE_MS,
} from '../../../api/federation/fencing.js';
import { LEASES } from '../../../api/resource.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import type { Client } from '../../../client/client.js';
import { Informer } from '../../../client/informer.js';
import { answerOf, UNLIMITED, type PermitRequest } from './permit-messages.js';
import { watchSuspension } from './suspension.js';

const CHECK_MS = 500;
/** How soon a node without a permit asks again. */
const RETRY_MS = 1_000;

export interface NodePermitsDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly client: Client;
  /** Whether a pod of the namespace waits to start on this node, or any of its containers may still run. */
  readonly isWanted: (namespace: string) => boolean;
  /** The result of `untilMs` has changed. */
  readonly onChange: (namespace: string) => void;
}

interface Asked {
  readonly request: PermitRequest;
  readonly atMs: number;
  readonly wasSuspended: () => boolean;
}

export class NodePermits implements Service {
  readonly name = 'node-permits';
  private readonly states: Informer<Lease>;
  private readonly own: Informer<Lease>;
  private readonly deadlines = new Map<string, { readonly untilMs: number; readonly asked: Asked }>();
  private asked: Asked | undefined;
  private isAsking = false;
  private cancel: () => void = () => undefined;

  constructor(
    private readonly deps: NodePermitsDeps,
    private readonly node: string,
  ) {
    const namespace = FENCING_NAMESPACE;
    this.states = new Informer(deps, LEASES, { namespace, labelSelector: FENCED });
    this.own = new Informer(deps, LEASES, {
      namespace,
      fieldSelector: `metadata.name=${permitLeaseName(node)}`,
    });
  }

  /** No pod may start before this: it is not known yet which namespaces are fenced. */
  get synced(): Promise<void> {
    return this.states.synced;
  }

  async start(): Promise<void> {
    const changed = ({ metadata }: Lease) => this.deps.onChange(metadata.labels?.[FENCED] ?? '');
    this.states.addHandler({ onUpsert: changed, onDelete: changed });
    this.own.addHandler({ onUpsert: (lease) => this.readAnswer(lease) });
    await Promise.all([this.states.start(), this.own.start()]);
    this.cancel = this.deps.clock.interval(CHECK_MS, () => void this.ask());
  }

  async stop(): Promise<void> {
    this.cancel();
    await Promise.all([this.states.stop(), this.own.stop()]);
  }

  /**
   * `undefined`: the namespace is not fenced. Otherwise the monotonic time until which its pods may start and run:
   * `-Infinity` without a permit, and `Infinity` for a permit that does not expire.
   */
  untilMs(namespace: string): number | undefined {
    if (!this.stateOf(namespace)) return undefined;
    const { untilMs = -Infinity, asked } = this.deadlines.get(namespace) ?? {};
    return untilMs < Infinity && asked?.wasSuspended() ? -Infinity : untilMs;
  }

  /**
   * Whether running containers are killed at the deadline. If this process has no permit yet, they keep the deadline
   * that an earlier one gave them, or get {@link SITE_FENCE_MS} once if they never had one.
   */
  hasDeadline(namespace: string): boolean {
    const state = this.stateOf(namespace);
    return state !== undefined && state.metadata.labels?.[NO_DEADLINE] === undefined;
  }

  private stateOf(namespace: string): Lease | undefined {
    return this.states.list().find(({ metadata }) => metadata.labels?.[FENCED] === namespace);
  }

  private async ask(): Promise<void> {
    if (this.isAsking) return;
    const { clock, random, log, isWanted } = this.deps;
    const states = this.states.list();
    const known = states.map(({ metadata }) => metadata.uid).sort();
    const wants = states.flatMap(({ metadata }) => metadata.labels?.[FENCED] ?? []).filter(isWanted);
    // A permit is released before the request reports its release.
    for (const namespace of this.deadlines.keys()) {
      if (wants.includes(namespace)) continue;
      this.deadlines.delete(namespace);
      this.deps.onChange(namespace);
    }
    const nowMs = clock.monotonicMs();
    const holds = wants.filter((namespace) => (this.untilMs(namespace) ?? 0) > nowMs);
    const last = this.asked;
    const isSame = String([last?.request.known ?? [], '|', last?.request.wants ?? []]) === String([known, '|', wants]);
    const everyMs = holds.length < wants.length ? RETRY_MS : SITE_RENEW_MS / 2;
    if (isSame && (wants.length === 0 || nowMs - (last?.atMs ?? 0) < everyMs)) return;
    // The answer to a slow request must still find its nonce.
    if (isSame && last && answerOf(this.ownLease())?.nonce !== last.request.nonce && nowMs - last.atMs < SITE_RENEW_MS)
      return;
    const request = { nonce: uuid(random), known, wants, holds };
    this.asked = { request, atMs: nowMs, wasSuspended: watchSuspension(clock) };
    this.isAsking = true;
    try {
      await this.write(request);
    } catch (error) {
      this.asked = undefined;
      log.debug('cannot ask for permits', { error: errorText(error) });
    } finally {
      this.isAsking = false;
    }
  }

  private ownLease(): Lease | undefined {
    return this.own.get(FENCING_NAMESPACE, permitLeaseName(this.node));
  }

  private async write(request: PermitRequest): Promise<void> {
    const { client } = this.deps;
    const name = permitLeaseName(this.node);
    const metadata = { labels: { [PERMITS]: '' }, annotations: { [PERMIT_REQUEST]: JSON.stringify(request) } };
    try {
      await client.patch(LEASES, FENCING_NAMESPACE, name, 'merge', { metadata });
    } catch (error) {
      if (!isNotFound(error)) throw error;
      const spec = { holderIdentity: this.node };
      await client.create(LEASES, { metadata: { ...metadata, namespace: FENCING_NAMESPACE, name }, spec });
    }
  }

  private readAnswer(lease: Lease): void {
    const { asked } = this;
    const answer = answerOf(lease);
    if (!asked || answer?.nonce !== asked.request.nonce) return;
    for (const [namespace, leftMs] of answer.permits) {
      if (!asked.request.wants.includes(namespace) || !this.deps.isWanted(namespace)) continue;
      const isUnlimited = leftMs === UNLIMITED && !this.hasDeadline(namespace);
      const untilMs = isUnlimited ? Infinity : asked.atMs + Math.min(leftMs, SITE_FENCE_MS);
      if (untilMs <= (this.untilMs(namespace) ?? -Infinity)) continue;
      this.deadlines.set(namespace, { untilMs, asked });
      this.deps.onChange(namespace);
    }
  }
}
