/**
 * The Protection object: one in each of the two clusters, named after the namespace. It is cluster-scoped, so users of
 * the namespace cannot change it. Its status only reports: the state of record is a Lease, which changes only with a
 * majority of the peers.
 */
import type { ObjectMeta } from '../object.js';
import type { ResourceRef } from '../resource.js';

export const PROTECTIONS: ResourceRef<Protection> = Object.freeze({
  group: 'federation.skein.dev',
  version: 'v1alpha1',
  resource: 'protections',
  kind: 'Protection',
  namespaced: false,
});

export const PROTECTION_FINALIZER = 'federation.skein.dev/protection';
/** On a Namespace: the link whose namespace of the same name may move into it. */
export const STANDBY_FOR = 'federation.skein.dev/standby-for';

export const DEFAULT_MAX_DATA_AGE_SECONDS = 300;

/** Applied in the cluster that did not create the protection, and undone in what it sends back. */
export interface Overrides {
  /** Replica counts by `deployment/NAME` or `statefulset/NAME`. */
  readonly replicas?: Readonly<Record<string, number>>;
  readonly storageClasses?: Readonly<Record<string, string>>;
  /** Host names of Ingresses, Gateways and routes. */
  readonly hosts?: Readonly<Record<string, string>>;
}

export interface MoveRequest {
  /** Tells one request from the next. */
  readonly id: string;
  /** `Here` in the home aborts a move. */
  readonly to: 'Here' | 'Peer';
  /** The request is void in any other epoch. */
  readonly epoch: number;
  /** With `Here`: the administrator asserts that the other cluster runs none of the namespace's pods. */
  readonly force?: boolean;
}

export interface ProtectionSpec {
  /** The link to the other cluster. Immutable. */
  readonly peer: string;
  /** Immutable. */
  readonly mode: 'Available' | 'Exclusive';
  /**
   * The link to the third site, a witness or a cluster. Immutable. In the copy it is found by its cluster id instead.
   */
  readonly witness?: string;
  readonly overrides?: Overrides;
  /** Claims that may start empty in the other cluster. */
  readonly emptyClaims?: readonly string[];
  /** A copy that was older than this when the home fell silent takes over only on command. */
  readonly maxDataAgeSeconds?: number;
  /** With `Available`: it fails over by itself although it has volumes, which both clusters may then write to. */
  readonly volumesMayDiverge?: boolean;
  /** CustomResourceDefinitions whose objects may come from the other cluster. Each cluster has its own list. */
  readonly acceptedKinds?: readonly string[];
  readonly move?: MoveRequest;
  /**
   * Set in the copy that the standby creates: the uid of the original, and the cluster id of its third site. Immutable.
   */
  readonly copyOf?: { readonly uid: string; readonly witnessId?: string };
}

/**
 * | phase | role | meaning |
 * |---|---|---|
 * | `Starting` | home | volumes are promoted and objects created |
 * | `Active` | home | the namespace runs here |
 * | `Stopping` | home | a planned move: objects are saved and removed, pods terminate |
 * | `HandingOver` | home | nothing runs; the last copy is sent |
 * | `Demoting` | standby | the other cluster took over: objects are saved and removed, unsent writes are kept |
 * | `Dormant` | standby | follows the home |
 */
export type Phase = 'Starting' | 'Active' | 'Stopping' | 'HandingOver' | 'Demoting' | 'Dormant';
export type Role = 'Home' | 'Standby';

export const roleOf = (phase: Phase): Role => (phase === 'Demoting' || phase === 'Dormant' ? 'Standby' : 'Home');

/** Whether the standby could take over now. Both clusters show it. */
export const STANDBY_READY = 'StandbyReady';
/** The reason of {@link STANDBY_READY} when all is ready, but a failover could run the namespace's volumes twice. */
export const MODE_NOT_CHOSEN = 'ModeNotChosen';
/** Whether this cluster is the home, has created the objects and may run the pods. */
export const SERVING = 'Serving';

export interface ProtectionCondition {
  readonly type: string;
  readonly status: 'True' | 'False' | 'Unknown';
  readonly reason: string;
  readonly message: string;
  readonly lastTransitionTime?: string;
}

export interface ProtectionStatus {
  readonly role?: Role;
  readonly phase?: Phase;
  /** Grows with each change of home. */
  readonly epoch?: number;
  /** The greatest age that the standby's data had in the last few checks. */
  readonly dataAgeSeconds?: number;
  /** The id of the last request that this status reflects. */
  readonly observedMove?: string;
  /** Objects that are not sent, each with the reason. */
  readonly leftBehind?: readonly string[];
  readonly conditions?: readonly ProtectionCondition[];
}

export interface Protection {
  apiVersion?: string;
  kind?: string;
  metadata: ObjectMeta;
  spec: ProtectionSpec;
  status?: ProtectionStatus;
}

export const conditionOf = ({ status }: Protection, type: string): ProtectionCondition | undefined =>
  status?.conditions?.find((condition) => condition.type === type);

/** Whether clients should be sent to this cluster. */
export const isServing = (protection: Protection): boolean => conditionOf(protection, SERVING)?.status === 'True';
