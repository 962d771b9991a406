/** The ports of its node that a pod takes, and when two pods want the same one. Pure. */
import type { Pod } from '../types/core-v1.js';

export interface HostPort {
  readonly protocol: string;
  readonly ip: string;
  readonly port: number;
}

const NONE: readonly never[] = Object.freeze([]);

export function hostPortsOf(pod: Pod): readonly HostPort[] {
  const sidecars = (pod.spec?.initContainers ?? []).filter(({ restartPolicy }) => restartPolicy === 'Always');
  const ports = [...(pod.spec?.containers ?? []), ...sidecars].flatMap((container) =>
    (container.ports ?? []).flatMap(({ hostPort, containerPort, hostIP, protocol }) => {
      const port = hostPort ?? (pod.spec?.hostNetwork ? containerPort : 0);
      return port > 0 ? [{ protocol: protocol ?? 'TCP', ip: hostIP || '0.0.0.0', port }] : [];
    }),
  );
  return ports.length === 0 ? NONE : ports;
}

/** The host ports that the pods of one node hold. */
export class HeldPorts {
  /** `protocol/port` to the addresses that hold it, with how many pods each. */
  private readonly ports = new Map<string, Map<string, number>>();

  /** Whether a pod here holds the port on the same address, or either side asks for all addresses. */
  conflictsWith({ protocol, ip, port }: HostPort): boolean {
    const holders = this.ports.get(`${protocol}/${port}`);
    if (!holders || holders.size === 0) return false;
    return ip === '0.0.0.0' || holders.has('0.0.0.0') || holders.has(ip);
  }

  count({ protocol, ip, port }: HostPort, by: 1 | -1): void {
    const key = `${protocol}/${port}`;
    const holders = this.ports.get(key) ?? new Map<string, number>();
    const count = (holders.get(ip) ?? 0) + by;
    if (count > 0) holders.set(ip, count);
    else holders.delete(ip);
    if (holders.size > 0) this.ports.set(key, holders);
    else this.ports.delete(key);
  }
}
