/**
 * Key rotation on a simulated peer: the real participant and coordinator, with keys that are only names. Real keys are
 * made by `crypto.subtle`, which finishes at no defined simulated time.
 */
import { RotationCoordinator } from '../../src/features/rotation/coordinator.js';
import type { ComponentBase } from '../../src/client/component.js';
import type { RotationStage } from '../../src/api/skein/key-rotation.js';
import type { Clock } from '../../src/base/clock.js';
import type { Client } from '../../src/client/client.js';
import { OnDemandRotation } from '../../src/features/rotation/on-demand.js';
import { RotationParticipant, type KeyHolder } from '../../src/features/rotation/participant.js';
import type { HeldKeys } from '../../src/features/rotation/steps.js';
import { MeshDirectory } from '../../src/p2p/mesh-directory.js';
import type { Membership } from '../../src/p2p/membership.js';
import type { Replica } from '../../src/store/replication/replica.js';
import type { ProcessParts } from './sim-cluster.js';

/** The name of a CA stands for its certificate and its hash. */
export const FIRST_CA = 'a certificate';
const SAVE_MS = 20;
const RESEAL_MS = 300;

/** The keys on a peer's disk. They outlive its process. */
export class KeyFiles {
  active = FIRST_CA;
  /** The new CA while `trusting`, and the old one while `switched`. */
  other: string | undefined;
  rotation: HeldKeys['rotation'];

  /** The CA that signs comes first. */
  get trusted(): string[] {
    return this.other === undefined ? [this.active] : [this.active, this.other];
  }
}

/** Stands in for `Keyring` and `PeerKeys`. */
export class SimKeys implements KeyHolder {
  private readonly listeners = new Set<() => void>();

  constructor(
    private readonly deps: { readonly clock: Clock; readonly isDiskFull: () => boolean },
    readonly files: KeyFiles,
  ) {}

  get held(): HeldKeys {
    const { active, other = active, rotation } = this.files;
    return { activeCa: active, newestCa: rotation?.stage === 'trusting' ? other : active, rotation };
  }

  get ca() {
    const signRequest = () => Promise.reject(new Error('nothing is signed in a simulation'));
    return { certPem: this.files.active, bundlePem: this.files.active, hash: this.files.active, signRequest };
  }

  get newest() {
    return { caCertPem: this.held.newestCa };
  }

  get trustedPem(): string {
    return this.files.trusted.join('\n');
  }

  onKeysChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  /** Each call makes another CA, as the real one does. */
  generate(id: string, peers: readonly string[]): Promise<void> {
    return this.accept(id, peers, `CA ${id.slice(0, 8)} of ${Math.round(this.deps.clock.monotonicMs())}.`);
  }

  grant(): string {
    return this.held.newestCa;
  }

  accept(id: string, peers: readonly string[], grant: unknown): Promise<void> {
    return this.save({ other: String(grant), rotation: { id, stage: 'trusting', peers } });
  }

  async switch(): Promise<void> {
    const { active, other, rotation } = this.files;
    if (rotation?.stage !== 'trusting' || other === undefined) throw new Error('there are no new keys to switch to');
    await this.save({ active: other, other: active, rotation: { ...rotation, stage: 'switched' } });
  }

  retire(): Promise<void> {
    return this.settle('retired');
  }

  async finish(signal: AbortSignal): Promise<void> {
    await this.deps.clock.sleep(RESEAL_MS, signal);
    await this.settle('finished');
  }

  private settle(stage: RotationStage): Promise<void> {
    return this.save({ other: undefined, rotation: { id: this.files.rotation?.id ?? '', stage, peers: [] } });
  }

  /** The process may end before the write, or after it and before it has told anybody. */
  private async save(change: Partial<Pick<KeyFiles, 'active' | 'other' | 'rotation'>>): Promise<void> {
    const { clock, isDiskFull } = this.deps;
    const before = this.trustedPem;
    await clock.sleep(SAVE_MS);
    if (isDiskFull()) throw new Error('ENOSPC: no space left on device');
    Object.assign(this.files, change);
    if (this.trustedPem !== before) for (const listener of this.listeners) listener();
    await clock.sleep(SAVE_MS);
  }
}

export interface SimRotationDeps extends Pick<ProcessParts, 'transport' | 'gate'> {
  readonly membership: Membership;
  readonly replica: Replica;
  readonly client: Client;
  readonly keys: SimKeys;
}

/** Must be called before the transport starts, so that the gate is set when the first peer connects. */
export function createSimRotation(base: ComponentBase, deps: SimRotationDeps) {
  const { transport, gate, membership, replica, keys } = deps;
  const streams = {
    openStream: () => Promise.reject(new Error('there are no streams in a simulation')),
    onStream: () => () => undefined,
  };
  const mesh = new MeshDirectory({
    transport: Object.assign(transport, streams),
    membership,
    isRemoved: (id) => gate.isRevoked(id),
    isOwn: () => true,
  });
  gate.onRevoked(() => mesh.changed());
  const load = () =>
    Promise.resolve({
      participant: new RotationParticipant({ ...base, ...deps, mesh, store: replica }),
      coordinator: new RotationCoordinator({ ...base, ...deps, keyring: keys, isOutgoing: () => false }),
    });
  const rotation = new OnDemandRotation({ ...base, mesh, store: replica, held: keys.held, load });
  const early = rotation.early.start();
  return {
    services: [{ ...rotation.early, start: () => early }, mesh, rotation],
    coordinator: async () => (await rotation.parts()).coordinator,
  };
}
