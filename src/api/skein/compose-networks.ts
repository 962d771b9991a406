/**
 * Docker's networks in a cluster (docs/apps/compose-networks.md). A service's Service says which networks it is on.
 * Anybody may write that, so between namespaces it counts only where both have the network's label.
 */
import { createHash } from 'node:crypto';
import { isRecord } from '../../base/is-record.js';
import type { KubeObject } from '../object.js';
import type { Secret } from '../types/core-v1.js';
import { PROJECT_LABEL } from './compose-labels.js';
import { DOCKER_SOCKET, isDnsAlias, MAX_DNS_ALIASES } from './docker-annotations.js';

/** With a network's name, on a namespace: it may use that shared network. On a pod: it is on that network. */
export const NETWORK_LABEL_PREFIX = 'networks.skein.dev/';
/** On a Service: its {@link Member} as JSON. */
export const MEMBER = 'compose.skein.dev/member';
/** On a Service: its {@link Description} as JSON. It can hold password hashes, so not every worker gets it. */
export const DESCRIPTION = 'compose.skein.dev/description';
/** The only key of the Secret that a description names. */
export const DETAILS_KEY = 'docker-details';

export const MAX_NETWORKS = 64;
export const MAX_OBSERVED = 256;
/** The longest value of either JSON annotation, in characters. */
export const MAX_NOTE_LENGTH = 65_536;

export interface JoinedNetwork {
  /** Docker's name for the network, such as `shop_default`. */
  readonly name: string;
  /** Whether other projects may be on it. */
  readonly isShared: boolean;
  /** The service's names on it. */
  readonly aliases: readonly string[];
}

export interface Member {
  readonly networks: readonly JoinedNetwork[];
  /** Which queries get the address of each replica in place of the Service's: all, or those without a search domain. */
  readonly replicas?: 'all' | 'bare' | undefined;
  /** Its names have the addresses of all its containers, ready or not, and do not exist while it has none. */
  readonly isDirect?: boolean | undefined;
}

/** What the Docker API shows of a service's containers. */
export interface Description {
  /** The `container_name`. */
  readonly name?: string | undefined;
  readonly image: string;
  readonly labels: Readonly<Record<string, string>>;
  /** Only the variables that are meant for a proxy, as `NAME=value`. */
  readonly env: readonly string[];
  /** The Secret that has its `labels` and `env`, as JSON. */
  readonly secret?: string | undefined;
  /** Such as `80/tcp`. */
  readonly ports: readonly string[];
  /** The namespaces whose containers it wants to observe through its `docker.sock`, with their logs and statistics. */
  readonly observes?: readonly string[] | undefined;
  /** The namespaces that may observe it. */
  readonly observers?: readonly string[] | undefined;
}

export const isNetworkLabel = (key: string): boolean => key.startsWith(NETWORK_LABEL_PREFIX);

export function networkLabel(name: string): string {
  const isValid = /^[a-z0-9][\w.-]{0,62}$/i.test(name) && /[a-z0-9]$/i.test(name);
  return NETWORK_LABEL_PREFIX + (isValid ? name : createHash('sha256').update(name).digest('hex').slice(0, 32));
}

export const hasDockerSocket = ({ metadata }: KubeObject): boolean =>
  Object.keys(metadata.annotations ?? {}).some((key) => key.startsWith(DOCKER_SOCKET));

const isText = (value: unknown): value is string => typeof value === 'string';
const isListOf = (value: unknown, limit: number, holds: (item: unknown) => boolean) =>
  Array.isArray(value) && value.length <= limit && value.every(holds);

/** Parses a text once for each object. An invalid one counts as absent: a part of it might lack a password. */
function reader<T>(
  textOf: (object: KubeObject) => string | undefined,
  isValid: (value: Record<string, unknown>) => boolean,
) {
  const known = new WeakMap<KubeObject, T | undefined>();
  const parse = (text: string) => {
    try {
      const value: unknown = JSON.parse(text);
      return isRecord(value) && isValid(value) ? (value as T) : undefined;
    } catch {
      return undefined;
    }
  };
  return (object: KubeObject): T | undefined => {
    if (known.has(object)) return known.get(object);
    const text = textOf(object);
    if (text === undefined || text.length > MAX_NOTE_LENGTH) return undefined;
    known.set(object, parse(text));
    return known.get(object);
  };
}

const annotation = (key: string) => (object: KubeObject) => object.metadata.annotations?.[key];

const hasDetails = ({ labels, env }: Record<string, unknown>) =>
  isRecord(labels) && Object.values(labels).every(isText) && isListOf(env, Infinity, isText);

/** Undefined for a Secret that holds anything else: whoever writes a Service may name any. */
export const detailsIn = reader<Pick<Description, 'labels' | 'env'>>((secret) => {
  const { [DETAILS_KEY]: text, ...others } = (secret as Secret).data ?? {};
  return text === undefined || Object.keys(others).length > 0 ? undefined : Buffer.from(text, 'base64').toString();
}, hasDetails);

export const memberOf = reader<Member>(annotation(MEMBER), ({ networks }) =>
  isListOf(
    networks,
    MAX_NETWORKS,
    (one) =>
      isRecord(one) &&
      isText(one['name']) &&
      isListOf(one['aliases'], MAX_DNS_ALIASES, (alias) => isText(alias) && isDnsAlias(alias)),
  ),
);

export const descriptionOf = reader<Description>(
  annotation(DESCRIPTION),
  ({ name = '', secret = '', image, labels, env, ports, observes = [], observers = [] }) =>
    [observes, observers].every((list) => isListOf(list, MAX_OBSERVED, isText)) &&
    isText(name) &&
    isText(image) &&
    isText(secret) &&
    hasDetails({ labels, env }) &&
    isListOf(ports, Infinity, (port) => isText(port) && /^\d{1,5}\/[a-z]{3,4}$/.test(port)),
);

export type NamespaceLookup = (name: string) => KubeObject | undefined;

export const isSameProject = ({ metadata: one }: KubeObject, { metadata: other }: KubeObject): boolean =>
  one.namespace === other.namespace && one.labels?.[PROJECT_LABEL] === other.labels?.[PROJECT_LABEL];

export const consentsTo = (service: KubeObject, { metadata: { namespace = '' } }: KubeObject): boolean =>
  descriptionOf(service)?.observers?.includes(namespace) === true;

/**
 * Whether one service gets the logs and statistics of another. Both must agree: logs hold secrets, and the labels of an
 * uninvited container could claim a proxy's host names.
 */
export const mayObserve = (viewer: KubeObject, service: KubeObject): boolean =>
  descriptionOf(viewer)?.observes?.includes(service.metadata.namespace ?? '') === true &&
  (isSameProject(viewer, service) || consentsTo(service, viewer));

/** A label can cost a hash, and every DNS query and list of containers asks for many. */
const labels = new WeakMap<JoinedNetwork, string>();

function labelOf(network: JoinedNetwork): string {
  const label = labels.get(network) ?? networkLabel(network.name);
  labels.set(network, label);
  return label;
}

/** The shared networks on which a pod meets a Service. */
export function sharedNetworks(pod: KubeObject, service: KubeObject, namespaceOf: NamespaceLookup): JoinedNetwork[] {
  const [own = '', other = ''] = [pod.metadata.namespace, service.metadata.namespace];
  const parties = own === other ? [pod] : [pod, namespaceOf(own), namespaceOf(other)];
  return (memberOf(service)?.networks ?? []).filter(
    (network) => network.isShared && parties.every((one) => one?.metadata.labels?.[labelOf(network)] !== undefined),
  );
}
