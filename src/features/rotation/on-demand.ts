/**
 * Loads the code for key rotations when one begins, when this peer's disk shows an unfinished one, or when a request
 * asks for it.
 */
import type { Cancel, Clock } from '../../base/clock.js';
import type { Service } from '../../base/lifecycle.js';
import { errorText, type Logger } from '../../base/log.js';
import type { PeerMesh } from '../../p2p/peer-mesh.js';
import type { ObjectReader } from '../../store/object-store.js';
import { ResourceObserver } from '../../store/resource-observer.js';
import { KEYS_ATTRIBUTE, keyReport, needsAttention, readRotation, ROTATION_OBJECT } from './record.js';
import type { HeldKeys } from './steps.js';

export interface RotationParts {
  readonly participant: Service & { publish(): void };
  readonly coordinator?: Service;
}

export interface OnDemandDeps<Parts> {
  readonly clock: Clock;
  readonly log: Logger;
  readonly mesh: Pick<PeerMesh, 'setAttribute'>;
  readonly store: ObjectReader;
  /** The keys held at startup. */
  readonly held: Pick<HeldKeys, 'activeCa' | 'rotation'>;
  readonly load: () => Promise<Parts>;
}

/** The retry interval after the code could not be loaded, in milliseconds. */
const RETRY_MS = 5_000;

export class OnDemandRotation<Parts extends RotationParts> implements Service {
  readonly name = 'key-rotation';
  private readonly observer: ResourceObserver;
  private loaded: Parts | undefined;
  private starting: Promise<Parts> | undefined;
  private retry: Cancel | undefined;
  private isStopped = false;

  constructor(private readonly deps: OnDemandDeps<Parts>) {
    const { group, resource } = ROTATION_OBJECT;
    const changed = () => this.look();
    this.observer = new ResourceObserver(
      this.name,
      deps.store,
      [{ group, resource, reset: changed, changed }],
      deps.log,
    );
  }

  /** Must be started before the mesh, so that no peer connects that a rotation in progress excludes. */
  readonly early: Service = {
    name: 'key-report',
    start: async () => {
      const { held, mesh, load } = this.deps;
      if (held.rotation && held.rotation.stage !== 'finished') (this.loaded = await load()).participant.publish();
      else mesh.setAttribute(KEYS_ATTRIBUTE, keyReport(held.activeCa, held.rotation));
    },
    stop: () => Promise.resolve(),
  };

  /** Must be called after the store has started. */
  start(): Promise<void> {
    return this.observer.start();
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await this.observer.stop();
    const parts = await this.starting?.catch(() => undefined);
    this.retry?.();
    await parts?.coordinator?.stop();
    await parts?.participant.stop();
  }

  /** Loaded and started. */
  parts(): Promise<Parts> {
    return (this.starting ??= this.startParts().catch((error: unknown) => {
      this.starting = undefined;
      throw error;
    }));
  }

  private async startParts(): Promise<Parts> {
    const parts = await (this.loaded ?? this.deps.load());
    if (this.isStopped) return parts;
    await parts.participant.start();
    await parts.coordinator?.start();
    return parts;
  }

  private look(): void {
    const { store, clock, log } = this.deps;
    if (this.starting || !(this.loaded || needsAttention(readRotation(store)))) return;
    this.parts().catch((error: unknown) => {
      log.error('the code for key rotation could not be loaded; trying again', { error: errorText(error) });
      this.retry?.();
      this.retry = clock.timer(RETRY_MS, () => this.look());
    });
  }
}
