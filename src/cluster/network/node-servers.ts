/** How this machine reaches the kubelet or the API server of another. */
import { request, type RequestOptions } from 'node:https';
import type { Clock } from '../../base/clock.js';
import type { TlsMaterial } from '../../base/tls.js';
import type { Node } from '../../api/types/core-v1.js';
import { internalIp } from '../../node/network/peers.js';
import type { MembershipView } from '../../p2p/membership-view.js';
import { attributesOf } from '../liveness.js';
import type { NodeCalls } from '../../client/node-calls/calls.js';
import { NodeClient, type Connect } from '../../client/node-calls/client.js';
import { nodeConnectionPool, verifiedAs, type NodeAddresses } from './node-addresses.js';

export type ServerOptions = RequestOptions & { readonly host: string; readonly port: number };

export interface NodeServersDeps {
  readonly clock: Clock;
  readonly addresses: Pick<NodeAddresses, 'serverHost'>;
  readonly membership: Pick<MembershipView, 'members'>;
  readonly nodeOf: (name: string) => Node | undefined;
  readonly certificates: { readonly tls: TlsMaterial };
}

export class NodeServers {
  readonly calls: NodeCalls;

  constructor(private readonly deps: NodeServersDeps) {
    const connect: Connect = (node, options) => {
      const server = this.kubelet(node);
      if (!server) throw new Error(`no address is known for node ${node}`);
      return request({ ...server, ...options });
    };
    this.calls = new NodeClient(deps.clock, connect, nodeConnectionPool());
  }

  /** Returns connection options with this peer's certificate, or undefined when no address is known. */
  kubelet(name: string): ServerOptions | undefined {
    const node = this.deps.nodeOf(name);
    const { address = node && internalIp(node), kubeletPort } = this.attributes(name);
    return this.options(name, address, kubeletPort ?? node?.status?.daemonEndpoints?.kubeletEndpoint?.Port);
  }

  api(name: string): ServerOptions | undefined {
    const { address, apiPort } = this.attributes(name);
    return this.options(name, address, apiPort);
  }

  /** Returns the attributes of the live peer that is this node. They show a new address sooner than the Node does. */
  private attributes(name: string) {
    const holders = this.deps.membership.members().filter((one) => one.name === name && one.liveness !== 'dead');
    return holders.map(attributesOf).find(({ displaced }) => displaced !== true) ?? {};
  }

  private options(name: string, address: unknown, port: unknown): ServerOptions | undefined {
    if (typeof address !== 'string' || typeof port !== 'number') return undefined;
    const { certificates, addresses } = this.deps;
    return { ...certificates.tls, ...verifiedAs(name), host: addresses.serverHost(name, address), port };
  }
}
