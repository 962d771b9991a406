/** The volumes and images of protected namespaces, put together. */
import { ServiceGroup, type Service } from '../../base/lifecycle.js';
import type { NodeCalls } from '../../client/node-calls/calls.js';
import type { OwnRegistry } from '../registry/blobs/reader.js';
import { pullOn } from './images/node-pulls.js';
import { Prefetcher } from './images/prefetcher.js';
import { imageServer } from './images/registry-copies.js';
import type { FederationEnvironment } from './part.js';
import type { ProtectedData } from './protection/data.js';
import { copyNodes } from './volumes/node-transport.js';
import { ProtectedVolumes } from './volumes/protected-volumes.js';
import { volumeServer } from './volumes/volume-server.js';

export interface DataAccess {
  readonly calls: NodeCalls;
  /** Loads the cluster's own registry. */
  readonly registry: () => Promise<OwnRegistry>;
}

/** Answers standbys. For every peer. */
export const dataServers = (environment: FederationEnvironment, { calls, registry }: DataAccess): Service =>
  new ServiceGroup(
    'protected-data',
    [volumeServer(environment, copyNodes(calls)), imageServer(environment, registry)],
    environment.log,
  );

/** The result serves one term of the `controllers` role. */
export function protectedData(environment: FederationEnvironment, { calls, registry }: DataAccess): ProtectedData {
  const volumes = new ProtectedVolumes({ ...environment, nodes: copyNodes(calls) });
  const images = new Prefetcher({ ...environment, pullOn: pullOn(calls), registry });
  return {
    offer: (scope, claims, final) => volumes.offer(scope, claims, final),
    follow: (scope, claims) => volumes.follow(scope, claims),
    demote: (scope, protectionId) => volumes.demote(scope, protectionId),
    prefetch: (namespace, references, pullSecrets) => images.prefetch(namespace, references, pullSecrets),
    promote(scope, claims) {
      images.forget(scope.namespace);
      return volumes.promote(scope, claims);
    },
    release(namespace) {
      images.forget(namespace);
      return volumes.release(namespace);
    },
    stop() {
      images.stop();
      return volumes.stop();
    },
  };
}
