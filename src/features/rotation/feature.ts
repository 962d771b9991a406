/** Key rotation as the rest of a full peer sees it. The code that carries one out is loaded on demand. */
import { json, adminRoute } from '../../control/apiserver/http/admin-routes.js';
import type { Route, RouteCall } from '../../control/apiserver/http/routes.js';
import type { Feature } from '../feature.js';
import type { RotationCoordinator } from './coordinator.js';
import { ApiError } from '../../api/errors.js';
import { OnDemandRotation } from './on-demand.js';
import { isRunning, readRotation, rotationWarnings } from './record.js';
import type { ComponentBase } from '../../client/component.js';
import type { KeyRotationDeps } from './parts.js';

export interface KeyRotation extends Feature {
  /**
   * Why `what` is refused now. Whatever hands out keys during a rotation would give the new ones to holders of old
   * credentials.
   */
  closedFor(what: string): string | undefined;
  /** The same as an `ApiError`. */
  refuseWhileRunning(what: string): void;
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
    services: { beforeMesh: service.early, afterApi: service },
    routes: rotationRoutes(async () => (await service.parts()).coordinator),
    closedFor,
    refuseWhileRunning(what) {
      const reason = closedFor(what);
      if (reason !== undefined) throw new ApiError(409, 'Conflict', reason);
    },
    warnings: () => ({ RotationIncomplete: rotationWarnings(replica, keyring.ca.hash) }),
  };
}

export function rotationRoutes(coordinator: () => Promise<Pick<RotationCoordinator, 'status' | 'order'>>): Route[] {
  const status = async () => (await coordinator()).status();
  const order = async ({ body }: RouteCall) => (await coordinator()).order(body);
  return [
    adminRoute('GET', 'rotation', 'none', json(status)),
    adminRoute('POST', 'rotation', { maxBytes: 64 * 1024 }, json(order, 202)),
  ];
}
