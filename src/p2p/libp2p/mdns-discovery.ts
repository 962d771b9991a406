/**
 * Discovers peers of the cluster on the local link by multicast DNS, and answers their queries. A discovered peer must
 * still prove its membership.
 */
import { mdns, type MulticastDNSComponents } from '@libp2p/mdns';
import type { ComponentLogger, PeerDiscovery, Startable } from '@libp2p/interface';
import type { PeerId } from '../transport.js';
import { hostPortOf, parseHostPort, tcpMultiaddr } from './address.js';
import { meshKeysOf, type MeshSecret } from './identity.js';

export interface MdnsDiscoveryOptions {
  readonly clusterSecret: () => MeshSecret;
  readonly logger: () => ComponentLogger;
  readonly self: () => { readonly id: PeerId; readonly addresses: readonly string[] };
  readonly found: (id: PeerId, addresses: readonly string[]) => void;
}

export class MdnsDiscovery {
  private running: (PeerDiscovery & Startable) | undefined;
  private settled: Promise<void> = Promise.resolve();

  constructor(private readonly options: MdnsDiscoveryOptions) {}

  /** Idempotent. On a machine without a multicast-capable network, the search finds nothing. */
  set(active: boolean): Promise<void> {
    if (active === (this.running !== undefined)) return this.settled;
    const { running } = this;
    this.running = active ? this.create() : undefined;
    const next = this.running;
    this.settled = this.settled.then(async () => {
      await running?.stop();
      await next?.start();
    });
    return this.settled;
  }

  /** Continues a search under the present secret. */
  async restart(): Promise<void> {
    if (this.running) await Promise.all([this.set(false), this.set(true)]);
  }

  private create(): PeerDiscovery & Startable {
    const { clusterSecret, logger, self, found } = this.options;
    const own = () => {
      const { id, addresses } = self();
      return addresses.map(parseHostPort).flatMap((address) => (address ? [tcpMultiaddr(address, id)] : []));
    };
    // The only parts of a node that discovery needs: the data for its responses.
    const components = {
      logger: logger(),
      addressManager: { getAddresses: own },
    } as unknown as MulticastDNSComponents;
    const search = mdns({ serviceTag: `_${meshKeysOf(clusterSecret()).tag}._udp.local` })(components);
    search.addEventListener('peer', ({ detail }) => {
      const addresses = detail.multiaddrs.map(hostPortOf).filter((address) => address !== undefined);
      found(detail.id.toString() as PeerId, addresses);
    });
    return search as PeerDiscovery & Startable;
  }
}
