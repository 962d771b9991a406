/**
 * Runs one protection in the `controllers` role: each second it does the work of the phase, asks {@link decide} for the
 * next step, and updates the status. It is the only writer of the state; a write that fails makes it read the state
 * again.
 */
import { waitAtMost } from '../../../base/at-most.js';
import { errorText } from '../../../base/log.js';
import { sameJson } from '../../../base/same-json.js';
import type { Stored } from '../../../api/object.js';
import { FENCING_NAMESPACE, stateLeaseName } from '../../../api/federation/fencing.js';
import {
  DEFAULT_MAX_DATA_AGE_SECONDS,
  PROTECTION_FINALIZER,
  PROTECTIONS,
  roleOf,
  type Protection,
} from '../../../api/federation/protection.js';
import { LEASES } from '../../../api/resource.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import { TenantWork } from '../../../client/tenant-work.js';
import type { PermitIssuer } from '../lease/permit-issuer.js';
import type { Link } from '../links/link.js';
import type { FederationEnvironment } from '../part.js';
import { Contacts, REPORT_MS } from './contacts.js';
import type { Context } from './context.js';
import type { ProtectedData } from './data.js';
import { decide, mayHaveDeposedHome, type Facts } from './decide.js';
import { Exporter } from './exporter.js';
import { PhaseWork } from './phase-work.js';
import { everyTick } from './repeat.js';
import { confirmedLease, stateIn, writeState, type Readiness, type State } from './state.js';
import { statusOf } from './status.js';

const STOP_WAIT_MS = 200;

export interface ProtectorDeps {
  readonly environment: FederationEnvironment;
  readonly data: ProtectedData;
  readonly issuer: PermitIssuer;
  /** The phase has changed. */
  readonly onPhase: (protection: Stored<Protection>, state: State, reason: string) => void;
}

export class Protector implements Context {
  readonly environment: FederationEnvironment;
  readonly data: ProtectedData;
  readonly namespace: string;
  readonly exporter: Exporter;
  readonly contacts: Contacts;
  state: State;
  private work: PhaseWork;
  private isStateUnsure = false;
  private waiting: string | undefined;
  /** A wall-clock time from the state or a report, and the corresponding monotonic time. */
  private anchor: { readonly wallMs: number; readonly monotonicMs: number } | undefined;
  private readonly abort = new AbortController();
  private running: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly deps: ProtectorDeps,
    public protection: Stored<Protection>,
    private lease: Stored<Lease>,
  ) {
    ({ environment: this.environment, data: this.data } = deps);
    this.namespace = protection.metadata.name;
    this.state = stateIn(lease);
    this.exporter = new Exporter(this.environment.client, this.namespace);
    this.contacts = new Contacts(this, deps.issuer);
    this.work = new PhaseWork(this, this.contacts, deps.issuer);
  }

  get leaseUid(): string {
    return this.lease.metadata.uid;
  }

  get link(): Link | undefined {
    return this.environment.links.list().find(({ clusterId }) => clusterId === this.state.peerId);
  }

  start(): void {
    const { signal } = this.abort;
    const { environment, namespace } = this;
    const repeat = (step: string, work: () => Promise<void>) => {
      const tenants = new TenantWork(environment, `protection-${step}`);
      return everyTick(this, step, signal, () => tenants.runAsync(namespace, work));
    };
    this.running = Promise.all([
      this.contacts.run(signal),
      repeat('reconcile', () => this.tick()),
      repeat('rehearse', () => this.work.rehearse()),
    ]);
  }

  async stop(): Promise<void> {
    this.abort.abort();
    // A call to a silent site must not delay the next holder of the role; a late write of the state fails.
    await waitAtMost(this.environment.clock, STOP_WAIT_MS, this.running);
  }

  async update(changes: Partial<State>): Promise<void> {
    const next = { ...this.state, ...changes };
    if (JSON.stringify(next) === JSON.stringify(this.state)) return;
    this.isStateUnsure = true;
    this.adopt(await writeState(this.environment.client, this.namespace, next, this.lease));
  }

  async confirm(): Promise<void> {
    const lease = await confirmedLease(this.environment.client, this.namespace);
    if (sameJson(stateIn(lease), this.state)) return;
    this.adopt(lease);
    throw new Error('another controller has changed the state');
  }

  private adopt(lease: Stored<Lease>): void {
    const before = this.state;
    this.lease = lease;
    this.state = stateIn(lease);
    this.isStateUnsure = false;
    if (before.phase === this.state.phase && before.epoch === this.state.epoch) return;
    this.work = new PhaseWork(this, this.contacts, this.deps.issuer, this.work);
    this.waiting = undefined;
  }

  private async tick(): Promise<void> {
    const { client } = this.environment;
    if (this.isStateUnsure) this.adopt(await client.get(LEASES, FENCING_NAMESPACE, stateLeaseName(this.namespace)));
    // Before the first attempt to contact the other cluster, its status would be a guess.
    if (this.contacts.attempts === 0) return;
    if (await this.endIfAgreed()) return;
    // A step that needs no work, such as a takeover, comes first; and the next phase begins in the same tick.
    for (let steps = 0; steps < 6; steps++) {
      if (await this.step(false)) continue;
      if (!(await this.step(await this.doWork()))) return this.writeStatus();
    }
  }

  /** Resolves with whether the phase's work is done. */
  private async doWork(): Promise<boolean> {
    try {
      this.waiting = await this.work.run();
    } catch (error) {
      if (this.isStateUnsure) throw error;
      const text = errorText(error);
      if (text !== this.waiting)
        this.environment.log.warn('a protection is held up', {
          namespace: this.namespace,
          phase: this.state.phase,
          error: text,
        });
      this.waiting = text;
    }
    return this.waiting === undefined;
  }

  /** Resolves with whether anything has changed. */
  private async step(isDone: boolean): Promise<boolean> {
    const step = decide(this.facts(isDone));
    switch (step.type) {
      case 'stay':
        this.waiting ??= step.held;
        return false;
      case 'take':
        // The answer may be lost, or this controller may end before it arrives.
        if (step.site === 'third') await this.update({ takenVersion: step.operation.version });
        return this.contacts.keeper.apply(step.site, step.operation);
      case 'change': {
        const isNewPhase = step.state.phase !== this.state.phase;
        await this.update({ ...step.state, ...(isNewPhase ? { sinceMs: this.environment.clock.nowMs() } : {}) });
        if (isNewPhase) this.deps.onPhase(this.protection, this.state, step.reason);
        return true;
      }
    }
  }

  private facts(isDone: boolean): Facts {
    const { contacts, state } = this;
    const { keeper } = contacts;
    return {
      ownId: this.environment.links.clusterId,
      state,
      request: contacts.request,
      isEnding: this.protection.metadata.deletionTimestamp !== undefined,
      peer: contacts.report,
      isPeerCurrent: contacts.isCurrent,
      silentMs: contacts.silentMs(),
      isUnlinked: this.link?.isUnlinked ?? false,
      registers: { third: keeper.watched('third'), own: keeper.watched('own'), peer: keeper.watched('peer') },
      dataAgeMs: this.dataAgeMs(),
      maxDataAgeMs: (this.protection.spec.maxDataAgeSeconds ?? DEFAULT_MAX_DATA_AGE_SECONDS) * 1000,
      volumesMayDiverge: this.protection.spec.volumesMayDiverge === true,
      isDone,
    };
  }

  private get readiness(): Readiness | undefined {
    const { state, contacts } = this;
    if (roleOf(state.phase) === 'Standby') return state.readiness;
    return contacts.report?.epoch === state.epoch ? contacts.report.readiness : undefined;
  }

  /** The wall clock is read only for what an earlier controller of this cluster wrote down. */
  private dataAgeMs(): number {
    const { clock } = this.environment;
    const { readiness, state } = this;
    const wallMs = readiness?.checkedAtMs ?? state.sinceMs;
    if (this.anchor?.wallMs !== wallMs) {
      const isInherited = this.anchor === undefined && roleOf(state.phase) === 'Standby';
      this.anchor = {
        wallMs,
        monotonicMs: clock.monotonicMs() - (isInherited ? Math.max(0, clock.nowMs() - wallMs) : 0),
      };
    }
    const sinceMs = clock.monotonicMs() - this.anchor.monotonicMs;
    // The standby's figure covers the time until the next check; beyond that the data ages, in steps that spare writes
    // of the status.
    const overdueMs = sinceMs < 2.5 * REPORT_MS ? 0 : Math.floor(sinceMs / REPORT_MS) * REPORT_MS;
    return (readiness?.ageSeconds ?? 0) * 1000 + overdueMs;
  }

  private async writeStatus(): Promise<void> {
    const { environment, protection, state, contacts, work } = this;
    const facts = {
      ...this.facts(false),
      readiness: this.readiness,
      troubles: this.link?.isUnlinked ? [`cluster ${protection.spec.peer} has removed the link`] : contacts.troubles(),
      waiting: this.waiting,
      isPermitted: !state.fenced || contacts.permit(false) !== undefined,
      refused: work.refused,
      leftBehind: work.leftBehind,
    };
    const status = statusOf(facts, protection.status, environment.clock.nowMs());
    if (!sameJson(status, protection.status))
      await environment.client.updateStatus(PROTECTIONS, { ...protection, status });
  }

  /** A home lets go only when the standby has: it would otherwise take the end of the renewals for a failure. */
  private async endIfAgreed(): Promise<boolean> {
    const { environment, protection, state, contacts, namespace } = this;
    const { client } = environment;
    const { deletionTimestamp, finalizers = [], uid, resourceVersion } = protection.metadata;
    const isAlone = contacts.absent !== undefined;
    if (deletionTimestamp === undefined) {
      const isEnded = (contacts.isCurrent && contacts.report?.ending) || (isAlone && !state.bundle);
      if (state.phase !== 'Dormant' || !isEnded || mayHaveDeposedHome(this.facts(false))) return false;
      await this.confirm();
      await client.delete(PROTECTIONS, '', namespace, { preconditions: { uid } });
      return true;
    }
    if (!(state.phase === 'Active' ? isAlone : state.phase === 'Dormant' && (isAlone || !state.released))) return false;
    await this.confirm();
    if (isAlone) await this.update({ ended: true });
    const metadata = { resourceVersion, finalizers: finalizers.filter((one) => one !== PROTECTION_FINALIZER) };
    await client.patch(PROTECTIONS, '', namespace, 'merge', { metadata });
    return true;
  }
}
