/**
 * Narrow exceptions to a namespace's level of Pod Security: single paths of the machines, and ports at their localhost.
 * They are annotations of the namespace, which only those may set who can patch all namespaces.
 */
import { annotatedList } from './docker-annotations.js';

/** A comma-separated list of `PATH` or `PATH:ro`. */
export const ALLOWED_PATHS = 'pod-security.skein.dev/host-paths';
/** A comma-separated list of port numbers. */
export const ALLOWED_PORTS = 'pod-security.skein.dev/localhost-ports';
/** A comma-separated list of addresses that are no node's, and that Services may have as external IPs. */
export const ALLOWED_ADDRESSES = 'pod-security.skein.dev/external-ips';

export interface AllowedPath {
  readonly path: string;
  readonly isReadOnly: boolean;
}

export interface MachineAccess {
  readonly paths: readonly AllowedPath[];
  readonly ports: ReadonlySet<number>;
  readonly addresses?: readonly string[];
}

const READ_ONLY = ':ro';

export function allowedPathIn(text: string): AllowedPath {
  const isReadOnly = text.endsWith(READ_ONLY);
  return { path: isReadOnly ? text.slice(0, -READ_ONLY.length) : text, isReadOnly };
}

export const allowedPathText = ({ path, isReadOnly }: AllowedPath): string => (isReadOnly ? path + READ_ONLY : path);

export const machineAccessOf = (namespace: Parameters<typeof annotatedList>[0] = {}): MachineAccess => ({
  paths: annotatedList(namespace, ALLOWED_PATHS).map(allowedPathIn),
  ports: new Set(annotatedList(namespace, ALLOWED_PORTS).map(Number)),
  addresses: annotatedList(namespace, ALLOWED_ADDRESSES),
});

/**
 * Only the path itself is allowed. A pod could turn one below it into a symbolic link, which the runtime would follow,
 * so those are mounted with `subPath`.
 */
export const allowsPath = (paths: readonly AllowedPath[], wanted: AllowedPath): boolean =>
  paths.some(({ path, isReadOnly }) => path === wanted.path && (wanted.isReadOnly || !isReadOnly));

export const isLoopbackAddress = (ip = ''): boolean => /^127\.\d{1,3}\.\d{1,3}\.\d{1,3}$/.test(ip);

interface Mounting {
  readonly volumeMounts?: readonly { readonly name: string; readonly readOnly?: boolean }[];
}

export const isOnlyRead = (volume: string, containers: readonly Mounting[]): boolean =>
  containers.every(({ volumeMounts = [] }) => volumeMounts.every(({ name, readOnly }) => name !== volume || readOnly));
