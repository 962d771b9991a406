/**
 * What `skein check --network` adds to the paths' own probes: a request to the other node's kubelet, as for logs and
 * exec, and a connection to one of its pods, which has to pass that machine's forwarding rules.
 */
import type { Clock } from '../../base/clock.js';
import { parseAddress, specialRangeOf } from '../../base/ip-address.js';
import { errorText } from '../../base/log.js';
import { NETWORKPOLICIES, PODS } from '../../api/resource.js';
import type { ReportedPath } from '../../api/skein/network-report.js';
import { keyOf } from '../../api/object.js';
import { isReady } from '../../api/readiness.js';
import type { Pod } from '../../api/types/core-v1.js';
import { probeTcp } from '../../p2p/libp2p/tcp-probe.js';
import type { ObjectReader } from '../../store/object-store.js';
import { NodeCallError } from '../../client/node-calls/calls.js';
import type { NodeServers } from './node-servers.js';

export interface PathTesterDeps {
  readonly clock: Clock;
  readonly nodeName: string;
  readonly servers: Pick<NodeServers, 'kubelet' | 'calls'>;
  readonly objects: Pick<ObjectReader, 'list'>;
}

const TIMEOUT_MS = 8_000;
/** Discard (RFC 863). Nobody listens there, and the pod's refusal is the answer. */
const CLOSED_PORT = 9;

export class PathTester {
  private running: Promise<readonly ReportedPath[]> | undefined;

  constructor(private readonly deps: PathTesterDeps) {}

  /** Callers that overlap share one run. Does not reject. */
  test(paths: readonly ReportedPath[]): Promise<readonly ReportedPath[]> {
    this.running ??= this.run(paths).finally(() => (this.running = undefined));
    return this.running;
  }

  private run(paths: readonly ReportedPath[]): Promise<ReportedPath[]> {
    const pods = this.podsByNode();
    return Promise.all(
      paths.map(async (path) => {
        if (path.reachable === false) return path;
        const results = await Promise.all([this.tryKubelet(path.node), this.tryPods(pods.get(path.node) ?? [])]);
        return { ...path, failures: results.filter((failure) => failure !== undefined) };
      }),
    );
  }

  /**
   * Up to two for each node, as one may just be ending. A namespace with NetworkPolicies may drop the connection on
   * purpose.
   */
  private podsByNode(): Map<string, Pod[]> {
    const { objects } = this.deps;
    const policies = objects.list(NETWORKPOLICIES);
    const guarded = new Set(policies.map(({ metadata }) => metadata.namespace));
    const found = new Map<string, Pod[]>();
    for (const pod of objects.list(PODS)) {
      const { metadata, spec, status } = pod;
      const address = parseAddress(status?.podIP);
      if (!spec?.nodeName || spec.hostNetwork || !address || specialRangeOf(address) || !isReady(pod)) continue;
      if (metadata.deletionTimestamp || guarded.has(metadata.namespace)) continue;
      found.set(spec.nodeName, [...(found.get(spec.nodeName) ?? []), pod].slice(0, 2));
    }
    return found;
  }

  private async tryPods(pods: readonly Pod[]): Promise<string | undefined> {
    const { clock, nodeName } = this.deps;
    const results = await Promise.all(
      pods.map(({ status }) => probeTcp(clock, `${status?.podIP}:${CLOSED_PORT}`, TIMEOUT_MS)),
    );
    const [pod] = pods;
    if (!pod || results.some((result) => result !== 'silent')) return undefined;
    const node = pod.spec?.nodeName;
    return `${nodeName} does not reach the pod ${keyOf(pod)} on ${node}: let the firewall of ${node} forward the pod range`;
  }

  private async tryKubelet(node: string): Promise<string | undefined> {
    const server = this.deps.servers.kubelet(node);
    if (!server) return undefined;
    try {
      await this.deps.servers.calls.call(node, 'kubelet.health', {});
      return undefined;
    } catch (error) {
      // An upstream kubelet may refuse the call, which also shows that it is reached.
      if (error instanceof NodeCallError) return undefined;
      const what = `${this.deps.nodeName} does not reach the kubelet of ${node} at ${server.host} (${errorText(error)})`;
      return `${what}: open TCP port ${server.port} on ${node}`;
    }
  }
}
