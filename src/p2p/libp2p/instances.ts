/**
 * Keeps out a second running instance of a connected peer, such as a clone of its machine. The instance that booted
 * first stays.
 *
 * A peer that has rebooted looks the same as long as its old connection lingers. So the connected instance is asked for
 * a sign of life, and only its answer makes the newcomer a duplicate. A restart of the agent keeps the instance, and is
 * not looked at.
 */
import type { Clock } from '../../base/clock.js';
import type { PeerId } from '../transport.js';

export const INSTANCE_CHANNEL = 'instance-probe';
/** The reason of the refusal, by which the duplicate knows it. It is part of the protocol. */
export const SECOND_INSTANCE = 'another running machine has the identity of this peer';
const UNDECIDED = 'the earlier connection of this peer is being checked';
/**
 * A connected instance that is silent for this long is replaced. If it is alive after all, it reconnects as the older
 * one.
 */
const ANSWER_MS = 2_000;
/** How long a response stays valid: the instance may have been switched off since. */
const PROOF_MS = 10_000;
/** Uptimes that differ by less are equal, and the connected instance stays. */
const SAME_AGE_MS = 5_000;
const [PING, PONG] = [0, 1];

/** One boot of a peer's machine, as reported in its hello. */
export interface SaidInstance {
  readonly id: string;
  readonly uptimeMs: number;
}

interface Connected {
  readonly id: string;
  readonly bootedMs: number;
  /** The probe and the newcomer that prompted it, which was therefore running before the response was sent. */
  probe?: { readonly rival: string; readonly number: number; readonly askedMs: number; isAnswered: boolean };
}

export class Instances {
  private readonly connected = new Map<PeerId, Connected>();
  private probes = 0;

  constructor(
    private readonly clock: Clock,
    private readonly send: (to: PeerId, message: Uint8Array) => void,
  ) {}

  admitted(peer: PeerId, said: SaidInstance | undefined): void {
    if (said) this.connected.set(peer, { id: said.id, bootedMs: this.clock.monotonicMs() - said.uptimeMs });
  }

  dropped(peer: PeerId): void {
    this.connected.delete(peer);
  }

  /** Why a new connection must not replace the present one of that peer; undefined when it may. */
  refusal(peer: PeerId, said: SaidInstance | undefined): string | undefined {
    const present = this.connected.get(peer);
    const nowMs = this.clock.monotonicMs();
    if (!present || !said || said.id === present.id) return undefined;
    if (nowMs - said.uptimeMs < present.bootedMs - SAME_AGE_MS) return undefined;
    const { probe } = present;
    if (probe?.rival === said.id && nowMs - probe.askedMs < PROOF_MS) {
      if (probe.isAnswered) return SECOND_INSTANCE;
      return nowMs - probe.askedMs < ANSWER_MS ? UNDECIDED : undefined;
    }
    present.probe = { rival: said.id, number: ++this.probes % 256, askedMs: nowMs, isAnswered: false };
    this.send(peer, Uint8Array.of(PING, present.probe.number));
    return UNDECIDED;
  }

  receive(from: PeerId, [kind, number = 0]: Uint8Array): void {
    const probe = this.connected.get(from)?.probe;
    if (kind === PING) this.send(from, Uint8Array.of(PONG, number));
    else if (kind === PONG && probe?.number === number) probe.isAnswered = true;
  }
}
