/**
 * One peer's part in key rotations: it takes the steps of `steps.ts`, reports its stage, and passes the new keys on.
 *
 * Keys travel only over the mesh, to the peer ids that the rotation began with. A connection's keys come from an
 * ephemeral Diffie-Hellman exchange that both peers sign with their own keys, also through a relay, so the old cluster
 * keys neither read nor forge it.
 */
import type { Cancel, Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { RotationPeer } from '../../api/skein/key-rotation.js';
import type { PeerMesh } from '../../p2p/peer-mesh.js';
import type { ObjectReader } from '../../store/object-store.js';
import { ResourceObserver } from '../../store/resource-observer.js';
import type { PeerAllowlist } from '../../cluster/peer-allowlist.js';
import { reportIn } from './phases.js';
import { KEYS_ATTRIBUTE, keyReport, readRotation, ROTATION_OBJECT, type Rotation } from './record.js';
import { admittedPeers, nextStep, type HeldKeys, type Step } from './steps.js';

/** The keys of a full peer or of a witness. Each change is on the disk when it resolves. Called one at a time. */
export interface KeyHolder {
  readonly held: HeldKeys;
  /** Absent on a witness, as is `grant`. */
  generate?(id: string, peers: readonly string[]): Promise<void>;
  /** What that peer may have of the new keys, as JSON. */
  grant?(peer: RotationPeer): unknown;
  /** Rejects a grant that is not sound. */
  accept(id: string, peers: readonly string[], grant: unknown): Promise<void>;
  switch(): Promise<void>;
  retire(): Promise<void>;
  finish(signal: AbortSignal): Promise<void>;
}

export interface ParticipantDeps {
  readonly clock: Clock;
  readonly log: Logger;
  readonly mesh: Pick<PeerMesh, 'selfId' | 'peers' | 'onChange' | 'setAttribute' | 'send' | 'onMessage'>;
  readonly store: ObjectReader;
  readonly keys: KeyHolder;
  readonly gate: Pick<PeerAllowlist, 'admitOnly'>;
  readonly transport: { enforceDenials(): void };
}

const ASK_CHANNEL = 'keys-wanted';
const GRANT_CHANNEL = 'keys';
const MAX_GRANT_BYTES = 256 * 1024;
/** The retry interval after a failure, and between requests for the keys, in milliseconds. */
const RETRY_MS = 1_000;

interface GrantMessage {
  readonly id: string;
  readonly peers: readonly string[];
  readonly grant: unknown;
}

export class RotationParticipant implements Service {
  readonly name = 'key-rotation-participant';
  private readonly observer: ResourceObserver;
  private readonly stopped = new AbortController();
  private rotation: Rotation | undefined;
  private received: { readonly from: string; readonly message: Uint8Array } | undefined;
  private working: Promise<void> | undefined;
  private isDirty = false;
  private asked = 0;
  private reported = '';
  private retry: Cancel | undefined;
  private stops: Cancel[] = [];

  constructor(private readonly deps: ParticipantDeps) {
    const { group, resource } = ROTATION_OBJECT;
    const changed = () => {
      this.rotation = readRotation(deps.store);
      this.wake();
    };
    this.observer = new ResourceObserver(
      this.name,
      deps.store,
      [{ group, resource, reset: changed, changed }],
      deps.log,
    );
  }

  /** Must be called after the store has started. */
  async start(): Promise<void> {
    const { mesh } = this.deps;
    this.stops = [
      mesh.onChange(() => (this.rotation && !this.retry ? this.wake() : undefined)),
      mesh.onMessage(ASK_CHANNEL, (from, message) => this.answer(from, Buffer.from(message).toString())),
      mesh.onMessage(GRANT_CHANNEL, (from, message) => {
        const step = this.step();
        if (step?.do !== 'fetch' || !step.from.includes(from) || message.length > MAX_GRANT_BYTES) return;
        this.received = { from, message: Buffer.from(message) };
        this.wake();
      }),
    ];
    await this.observer.start();
  }

  async stop(): Promise<void> {
    this.stopped.abort();
    for (const stop of this.stops.splice(0)) stop();
    await this.observer.stop();
    await this.working;
    this.retry?.();
  }

  private wake(): void {
    this.isDirty = true;
    this.working ??= this.work();
  }

  private async work(): Promise<void> {
    // Yield, so that this does not run inside the store's or the mesh's own callback.
    await Promise.resolve();
    while (this.isDirty && !this.stopped.signal.aborted) {
      this.isDirty = false;
      this.retry?.();
      this.retry = undefined;
      try {
        this.publish();
        const step = this.step();
        if (!step) continue;
        if (await this.take(step)) {
          this.deps.log.info('key rotation advanced', { stage: this.deps.keys.held.rotation?.stage });
          this.isDirty = true;
          continue;
        }
      } catch (error) {
        if (!this.stopped.signal.aborted)
          this.deps.log.error('a step of the key rotation failed; trying again', { error: errorText(error) });
        this.isDirty = false;
      }
      this.retry = this.deps.clock.timer(RETRY_MS, () => this.wake());
    }
    this.working = undefined;
  }

  private step(): Step | undefined {
    const { mesh, keys } = this.deps;
    const reportOf = (peer: string) => reportIn(mesh.peers().find(({ id }) => id === peer)?.attributes ?? {});
    return nextStep(mesh.selfId, keys.held, this.rotation, reportOf);
  }

  /** False when it has to wait for another peer. */
  private async take(step: Step): Promise<boolean> {
    const { keys } = this.deps;
    const { id = '', peers = [] } = this.rotation ?? {};
    switch (step.do) {
      case 'generate':
        if (!keys.generate) throw new Error('a witness cannot generate keys');
        await keys.generate(
          id,
          peers.map((peer) => peer.id),
        );
        return true;
      case 'fetch':
        return this.fetch(id, step.from);
      case 'switch':
        await keys.switch();
        return true;
      case 'retire':
        await keys.retire();
        return true;
      case 'finish':
        await keys.finish(this.stopped.signal);
        return true;
    }
  }

  private async fetch(id: string, holders: readonly string[]): Promise<boolean> {
    const { mesh, keys } = this.deps;
    const { received } = this;
    this.received = undefined;
    if (received && holders.includes(received.from)) {
      const message = JSON.parse(Buffer.from(received.message).toString()) as Partial<GrantMessage>;
      if (message.id === id && Array.isArray(message.peers)) {
        await keys.accept(id, message.peers.map(String), message.grant);
        return true;
      }
    }
    const connected = mesh.peers().filter((peer) => peer.connection && holders.includes(peer.id));
    const next = connected[this.asked++ % connected.length];
    if (next) mesh.send(next.id, ASK_CHANNEL, Buffer.from(id));
    return false;
  }

  private answer(from: string, id: string): void {
    const { mesh, keys } = this.deps;
    const own = keys.held.rotation;
    const peer = this.rotation?.id === id ? this.rotation.peers.find((one) => one.id === from) : undefined;
    if (!keys.grant || !peer || own?.id !== id || own.stage !== 'trusting' || !own.peers.includes(from)) return;
    // A witness can disturb the store, so its membership record counts too.
    const isWitness = peer.witness === true || mesh.peers().find((one) => one.id === from)?.witness !== false;
    const message: GrantMessage = {
      id,
      peers: own.peers,
      grant: keys.grant(isWitness ? { ...peer, witness: true } : peer),
    };
    mesh.send(from, GRANT_CHANNEL, Buffer.from(JSON.stringify(message)));
  }

  /** Tells the other peers its stage, and keeps out those that take no part. */
  publish(): void {
    const { mesh, keys, gate, transport } = this.deps;
    const { held } = keys;
    const admitted = admittedPeers(held, this.rotation);
    const report = keyReport(held.newestCa, held.rotation);
    const text = JSON.stringify([admitted, report]);
    if (text === this.reported) return;
    gate.admitOnly(admitted);
    transport.enforceDenials();
    mesh.setAttribute(KEYS_ATTRIBUTE, report);
    this.reported = text;
  }
}
