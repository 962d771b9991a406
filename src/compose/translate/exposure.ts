/** Who may reach a project, as far as its files do not say: the user's choices, and the cluster's shared networks. */
import type { MachineAccess } from '../../api/skein/machine-access.js';

/** On a Service: its project's choices for later runs, as a list of `isolated`, `open`, `ingress` and `kept`. */
export const EXPOSURE_ANNOTATION = 'compose.skein.dev/exposure';
/** The values of a namespace's network label. Those who join a network as `external` learn its kind from them. */
export const NETWORK_KINDS = { internal: 'internal', other: 'member' };

export interface Exposure {
  /** Whether only the members of a service's networks reach its unpublished ports. */
  readonly isIsolated: boolean;
  /** Whether the user wants the host names for a proxy to become Ingresses. */
  readonly translatesRoutes: boolean;
  /** The hosts that stay Ingresses without that wish, until the user gives `--routes`. */
  readonly keptHosts: readonly string[];
  /** The networks without a `name` that the user offers to other projects, by their keys. */
  readonly offered: readonly string[];
  /** Whether the user may add the namespace to shared networks. */
  readonly mayJoin: boolean;
  /** By a network's label, the namespaces that have it, each with its value. Undefined without a cluster. */
  readonly members?: ReadonlyMap<string, ReadonlyMap<string, string>> | undefined;
  /** What the namespace may use of the machines despite its level of Pod Security. */
  readonly access?: MachineAccess;
}

export const NEW_PROJECT: Exposure = {
  isIsolated: true,
  translatesRoutes: false,
  keptHosts: [],
  offered: [],
  mayJoin: true,
};
