/**
 * What the unauthenticated read-only port shows of pods, by the caller's address: all of them to machines, and to a pod
 * those of its own namespace. Arguments, environment and annotations are left out, also for this machine's users.
 */
import type { Socket } from 'node:net';
import type { Container, Pod } from '../../../api/types/core-v1.js';

export interface PodVisibility {
  readonly showsNamespace: (namespace: string | undefined) => boolean;
  /** Whether arguments, environment and annotations are included. */
  readonly details: boolean;
}

export interface ReadOnlyOptions {
  /** Show the details of pods. */
  readonly readOnlyDetails?: boolean;
  /** Whether an address is in the pod network, on any node. */
  readonly isPodAddress?: (address: string) => boolean;
}

/** Where the port listens. Agents that share a machine have loopback addresses of their own. */
export const readOnlyHostOf = (settings: { readonly readOnlyRemote?: boolean }, listenHost: string): string =>
  settings.readOnlyRemote || listenHost.startsWith('127.') ? listenHost : '127.0.0.1';

export const EVERYTHING: PodVisibility = { showsNamespace: () => true, details: true };

/** A finished pod still shows its address, which may belong to another pod by now. */
export const holds = ({ spec, status }: Pod, address: string): boolean =>
  spec?.hostNetwork !== true &&
  status?.phase !== 'Succeeded' &&
  status?.phase !== 'Failed' &&
  (status?.podIP === address || status?.podIPs?.some(({ ip }) => ip === address) === true);

/** A pod of another node is not known here, and sees no pods at all. */
export function visibilityFor(
  socket: Pick<Socket, 'remoteAddress' | 'localAddress'>,
  pods: readonly Pod[],
  { readOnlyDetails: details = false, isPodAddress }: ReadOnlyOptions,
): PodVisibility {
  if (isLocal(socket)) return { ...EVERYTHING, details };
  const address = socket.remoteAddress?.replace(/^::ffff:/, '');
  if (address !== undefined && isPodAddress?.(address) !== true) return { showsNamespace: () => true, details };
  const [caller, ...others] = address === undefined ? [] : pods.filter((pod) => holds(pod, address));
  const own = others.length === 0 ? caller?.metadata.namespace : undefined;
  return { showsNamespace: (namespace) => own !== undefined && namespace === own, details };
}

export function visiblePods(pods: readonly Pod[], { showsNamespace, details }: PodVisibility): Pod[] {
  const shown = pods.filter(({ metadata }) => showsNamespace(metadata.namespace));
  return details ? shown : shown.map(publicPod);
}

export function visibleSummary(summary: object, { showsNamespace }: PodVisibility): object {
  const { pods = [] } = summary as { pods?: readonly { podRef: { namespace?: string } }[] };
  return { ...summary, pods: pods.filter(({ podRef }) => showsNamespace(podRef.namespace)) };
}

/** True when the connection comes from this machine: over loopback, or from the very address it goes to. */
export const isLocal = ({
  remoteAddress = '',
  localAddress,
}: Pick<Socket, 'remoteAddress' | 'localAddress'>): boolean =>
  remoteAddress !== '' &&
  (remoteAddress === localAddress || /^(::ffff:)?127\./.test(remoteAddress) || remoteAddress === '::1');

export function publicPod(pod: Pod): Pod {
  const { annotations: _annotations, managedFields: _managedFields, ...metadata } = pod.metadata;
  if (!pod.spec) return { ...pod, metadata };
  const { containers, initContainers, ephemeralContainers, ...spec } = pod.spec;
  return {
    ...pod,
    metadata,
    spec: {
      ...spec,
      containers: containers.map(publicContainer),
      ...(initContainers ? { initContainers: initContainers.map(publicContainer) } : {}),
      ...(ephemeralContainers ? { ephemeralContainers: ephemeralContainers.map(publicContainer) } : {}),
    },
  };
}

/** Probes and hooks have commands and headers of their own. */
function publicContainer<T extends Partial<Container>>(container: T): T {
  const {
    command: _command,
    args: _args,
    env: _env,
    envFrom: _envFrom,
    lifecycle: _lifecycle,
    livenessProbe: _liveness,
    readinessProbe: _readiness,
    startupProbe: _startup,
    ...rest
  } = container;
  return rest as T;
}
