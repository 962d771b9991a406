/**
 * What this agent may do with a Lease that it holds, and until when: the state (`tenure-state.ts`) and the times of its
 * renewals. It decides, and does not act. All times are monotonic.
 *
 * An impossible event is a bug. The tenure is then lost, and its owner is told to stop the writers.
 */
import type { Clock } from '../../base/clock.js';
import { VOLUME_FENCE_MS, VOLUME_RENEW_MS } from './lease-plan.js';
import { nextState, RIGHTS, type TenureEvent, type TenureState } from './tenure-state.js';

/**
 * After a challenge the Lease is renewed by writes for this long, so that the other node need not ask again and again.
 */
const ANSWERING_MS = 30_000;

export class TenureTracker {
  /** Invariant: `writing` implies {@link checked}. `lost` leads only to `ended`, and `ended` nowhere. */
  private current: TenureState = 'checking';
  /** The disk was compared with the Lease. Renewals do not wait for that. It never turns false again. */
  private checked = false;
  /**
   * When the latest successful renewal was requested, or when the writers of an unfenced volume got a deadline.
   * Undefined after a restart: until a renewal, the guard knows how long writers may continue.
   *
   * Invariant: unless {@link unfenced}, nothing is permitted from `renewedMs + VOLUME_FENCE_MS` on. The guard gets that
   * deadline before the renewal is noted here.
   * Invariant: a renewal by a write leaves `renewedMs <= writtenMs`, and one by a proof `writtenMs <= renewedMs`.
   */
  private renewedMs: number | undefined;
  /**
   * When the latest write was answered with success. Undefined before the first, and from the sending of each write
   * until its success, because a write without an answer may still take effect.
   *
   * Invariant: no proof counts while this is undefined, or if it was requested earlier.
   */
  private writtenMs: number | undefined;
  /**
   * When a write last failed because another node had challenged the Lease.
   *
   * Invariant: `challengedMs <= writtenMs` whenever that is defined. No proof is sought for `ANSWERING_MS` from then.
   */
  private challengedMs = -Infinity;

  /**
   * @param unfenced the writers need no deadline. Invariant: the Lease is then marked unfenced, and no write that
   * removes the mark has been sent.
   */
  constructor(
    private readonly clock: Clock,
    private unfenced: boolean,
    private readonly onImpossible: (what: string) => void,
  ) {}

  get state(): TenureState {
    return this.current;
  }

  get isChecked(): boolean {
    return this.checked;
  }

  get isUnfenced(): boolean {
    return this.unfenced;
  }

  get hasEnded(): boolean {
    return this.current === 'ended';
  }

  /** How long writers may continue. */
  get leftMs(): number {
    return this.leftAfter(this.renewedMs ?? -Infinity);
  }

  /** How long they may continue by a renewal that was requested at that time. */
  leftAfter(askedMs: number): number {
    return this.unfenced ? Infinity : VOLUME_FENCE_MS - this.ageOf(askedMs);
  }

  get isValid(): boolean {
    return RIGHTS[this.current].isValid && this.leftMs > 0;
  }

  get admitsPods(): boolean {
    return RIGHTS[this.current].admitsPods && this.leftMs > 0;
  }

  get isRenewed(): boolean {
    return RIGHTS[this.current].trustsRenewal && this.ageOf(this.renewedMs) < VOLUME_FENCE_MS;
  }

  get extendsDeadline(): boolean {
    return RIGHTS[this.current].extendsDeadline;
  }

  get lastRenewalMs(): number | undefined {
    return this.renewedMs;
  }

  get isRenewalDue(): boolean {
    return this.ageOf(this.renewedMs) >= VOLUME_RENEW_MS;
  }

  get isFreezeDue(): boolean {
    return this.renewedMs !== undefined && this.leftMs <= 0 && this.allows('expired');
  }

  get isAnswering(): boolean {
    return this.ageOf(this.challengedMs) < ANSWERING_MS;
  }

  /** The time since the latest write was answered; undefined if no proof would count. */
  get writeAgeMs(): number | undefined {
    return this.writtenMs === undefined ? undefined : this.ageOf(this.writtenMs);
  }

  /** A proof must have been requested at this time or later. */
  get proofFromMs(): number {
    return Math.max(this.writtenMs ?? Infinity, (this.renewedMs ?? -Infinity) + 1);
  }

  allows(event: TenureEvent): boolean {
    return nextState(this.current, event, this.checked) !== undefined;
  }

  apply(event: TenureEvent): void {
    const next = nextState(this.current, event, this.checked);
    if (next === undefined) return this.fail(`the event ${event}`);
    this.current = next;
    if (event === 'checked') this.checked = true;
    if (event === 'release') this.writtenMs = undefined;
  }

  writeSent(): void {
    this.writtenMs = undefined;
  }

  written(isUnfenced: boolean): void {
    this.writtenMs = this.clock.monotonicMs();
    this.unfenced = isUnfenced;
  }

  challenged(): void {
    if (this.writtenMs !== undefined) return this.fail('a challenge of a successful write');
    this.challengedMs = this.clock.monotonicMs();
  }

  /** Returns whether the proof counts. */
  proved(askedMs: number): boolean {
    const counts = askedMs >= (this.writtenMs ?? Infinity);
    if (!counts) this.fail('a proof from before the last write');
    return counts;
  }

  /** Call it only when the guard has the new deadline. */
  renewed(askedMs: number): void {
    this.renewedMs = askedMs;
    this.apply('renewed');
  }

  /** The writers need renewals from now on. Their time runs from `sinceMs`, or else from the last renewal. */
  fence(sinceMs = this.renewedMs): void {
    this.renewedMs = sinceMs;
    this.unfenced = false;
  }

  private ageOf(timeMs = -Infinity): number {
    return this.clock.monotonicMs() - timeMs;
  }

  private fail(what: string): void {
    const state = this.current;
    if (state !== 'ended') this.current = 'lost';
    this.onImpossible(`${what} in the state ${state}`);
  }
}
