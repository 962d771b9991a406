/**
 * What an optional feature adds to a full peer (ADR 54). Creating a feature is cheap: its code is loaded at first use.
 */
import type { Duplex } from 'node:stream';
import type { PeerWarnings } from '../api/problems/peer.js';
import type { Service } from '../base/lifecycle.js';
import type { NodeHandlers } from '../client/node-calls/calls.js';
import type { PathExtension, Route } from '../control/apiserver/http/routes.js';
import type { ControllerEnvironment, SharedDeps } from '../control/controllers/deps.js';

/**
 * When a service starts; services stop in reverse. `beforeApi` comes after the store, and `beforeNode` after the
 * control plane. Safe mode leaves `beforeNode` out.
 */
export type Stage = 'beforeMesh' | 'beforeApi' | 'afterApi' | 'beforeNode';

export interface Feature {
  readonly services?: Partial<Record<Stage, Service>>;
  /** Routes on the API port. */
  readonly routes?: readonly Route[];
  /** Sees requests for another protocol on the API port, and returns true when it has taken the connection. */
  readonly upgrade?: NonNullable<PathExtension['upgrade']>;
  /** Methods that other nodes call on the kubelet port. */
  readonly nodeHandlers?: NodeHandlers;
  /** Runs among the built-in controllers, and shares their informers. */
  readonly controller?: (deps: SharedDeps) => Service;
  /**
   * Runs for one term of the `controllers` role, with informers of its own. Its client's writes fail after the term.
   */
  readonly whileElected?: (term: ControllerEnvironment) => Service;
  /** What it adds to the list of problems. */
  readonly warnings?: () => PeerWarnings;
  /** Fields of the answer to `skein status`. */
  readonly status?: () => object;
  /** Text for `/metrics`, made at each request. */
  readonly metrics?: () => string;
}

export type Features = ReturnType<typeof combineFeatures>;

/** Gathers what the features add, in their order. */
export const combineFeatures = (features: readonly Feature[]) => ({
  services: (stage: Stage) => features.flatMap(({ services }) => services?.[stage] ?? []),
  routes: features.flatMap(({ routes }) => routes ?? []),
  upgrade: (path: string, socket: Duplex) => features.some(({ upgrade }) => upgrade?.(path, socket)),
  nodeHandlers: features.reduce<NodeHandlers>((all, { nodeHandlers }) => ({ ...all, ...nodeHandlers }), {}),
  controllers: (deps: SharedDeps) => features.flatMap(({ controller }) => controller?.(deps) ?? []),
  whileElected: (term: ControllerEnvironment) => features.flatMap(({ whileElected }) => whileElected?.(term) ?? []),
  warnings: () => features.flatMap(({ warnings }) => warnings?.() ?? []),
  status: () => features.reduce<object>((all, { status }) => ({ ...all, ...status?.() }), {}),
  metrics: () => features.map(({ metrics }) => metrics?.() ?? '').join(''),
});
