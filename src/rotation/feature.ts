/** Key rotation as the rest of a full peer sees it. The code that carries one out is loaded on demand. */
import type { RotationCoordinator } from './coordinator.js';
import { ApiError } from '../api/errors.js';
import type { Service } from '../base/lifecycle.js';
import { OnDemandRotation } from './on-demand.js';
import { isRunning, readRotation, rotationWarnings } from './record.js';
import type { ComponentBase } from '../agent/base.js';
import type { KeyRotationDeps } from './parts.js';

export interface KeyRotation extends Pick<RotationCoordinator, 'status' | 'order'> {
  readonly service: Service & { readonly early: Service };
  /** Why `what` is refused now. Whatever hands out keys during a rotation would give the new ones to holders of old credentials. */
  closedFor(what: string): string | undefined;
  /** The same as an `ApiError`. */
  refuseWhileRunning(what: string): void;
  warnings(): string[];
}

export function createKeyRotation(base: ComponentBase, deps: KeyRotationDeps): KeyRotation {
  const { keyring, replica } = deps;
  const service = new OnDemandRotation({
    ...base,
    mesh: deps.mesh.peerMesh,
    store: replica,
    held: { activeCa: keyring.ca.hash, rotation: keyring.identity.rotation },
    load: async () => (await import('./parts.js')).createRotationParts(base, deps),
  });
  const closedFor = (what: string) =>
    keyring.trusted.length > 1 || isRunning(readRotation(replica))
      ? `${what} must wait until the key rotation has finished: see \`skein rotate --status\``
      : undefined;
  return {
    service,
    closedFor,
    refuseWhileRunning(what) {
      const reason = closedFor(what);
      if (reason !== undefined) throw new ApiError(409, 'Conflict', reason);
    },
    warnings: () => rotationWarnings(replica, keyring.ca.hash),
    status: async () => (await service.parts()).coordinator.status(),
    order: async (body) => (await service.parts()).coordinator.order(body),
  };
}
