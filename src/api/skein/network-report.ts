/**
 * What `GET /skein/v1/network` answers: each node's paths to the others. And how the two ends of a path are shown as
 * one row. Pure.
 */
import { compareText } from '../../base/text-order.js';

export const NETWORK_PATH = '/skein/v1/network';

export interface ReportedPath {
  /** The other node. */
  readonly node: string;
  /** `direct`, `vxlan`, `wireguard`, `relay`, `stream` or `none`. */
  readonly path: string;
  readonly via?: string;
  readonly encrypted: boolean;
  /** Absent while it is not known. */
  readonly reachable?: boolean;
  readonly reason?: string;
  readonly roundTripMs?: number;
  readonly mtu?: number;
  /** With `?test=true`: what failed when this node connected to the other's kubelet and to one of its pods. */
  readonly failures?: readonly string[];
}

export interface NodeReport {
  readonly node: string;
  readonly paths: readonly ReportedPath[];
  /** Why it has reported no paths. */
  readonly problem?: string;
}

export interface NetworkReport {
  readonly nodes: readonly NodeReport[];
}

export interface NodePair extends Omit<ReportedPath, 'node'> {
  readonly nodes: readonly [string, string];
}

const rankOf = ({ reachable }: Pick<ReportedPath, 'reachable'>) => (reachable === undefined ? 1 : reachable ? 2 : 0);

/** One entry for each pair, sorted. Where the ends disagree, the worse report counts. */
export function pairsOf({ nodes }: NetworkReport): NodePair[] {
  const pairs = new Map<string, NodePair>();
  for (const { node: from, paths } of nodes) {
    for (const { node: to, ...path } of paths) {
      const ends = from < to ? ([from, to] as const) : ([to, from] as const);
      const other = pairs.get(ends.join(' '));
      const worse = other && rankOf(other) <= rankOf(path) ? other : path;
      const reason = worse.reason ?? other?.reason ?? path.reason;
      pairs.set(ends.join(' '), {
        ...worse,
        nodes: ends,
        encrypted: path.encrypted && (other?.encrypted ?? true),
        ...(reason === undefined ? {} : { reason }),
        failures: [...(other?.failures ?? []), ...(path.failures ?? [])],
      });
    }
  }
  return [...pairs].toSorted(([a], [b]) => compareText(a, b)).map(([, pair]) => pair);
}

export const pathText = ({ path, via }: NodePair): string => (via === undefined ? path : `${path} via ${via}`);

export const stateText = ({ reachable }: NodePair): string =>
  reachable === undefined ? 'unknown' : reachable ? 'ok' : 'unreachable';

export const roundTripText = ({ roundTripMs: ms }: NodePair): string | undefined =>
  ms === undefined ? undefined : `${ms.toFixed(ms < 10 ? 1 : 0)} ms`;
