/** Wires the parts of federation. Loaded only when it is in use. */
import type { Node } from '../../api/types/core-v1.js';
import { ServiceGroup, type Service } from '../../base/lifecycle.js';
import { VERSION } from '../../control/apiserver/http/path-handler.js';
import { keepInventory } from './links/inventory.js';
import { LinkManager, type LinkManagerDeps } from './links/link-manager.js';
import { keepRecords } from './links/record-keeper.js';
import { SecretStore } from './links/secret-store.js';
import type { FederationPart } from './part.js';
import { dataServers, protectedData, type DataAccess } from './protected-data.js';
import { protectionPart } from './protection/part.js';
import { servicesPart, type ServicesSettings } from './services/part.js';
import { podNetworkAddress } from '../../node/network/paths/status.js';
import type { EndpointHosts } from '../../node/proxy/host-endpoints.js';
import type { PeerMesh } from '../../p2p/peer-mesh.js';
import type { NodeDeps } from '../../node/kubelet/node-kubelet.js';
import { dnsNetwork } from '../../dns-providers/network.js';
import { dnsRecords } from './records/controller.js';

export interface FederationSettings
  extends DataAccess, Pick<LinkManagerDeps, 'clusterId' | 'nodeName' | 'tls' | 'addresses'> {
  readonly mesh: PeerMesh;
  readonly hosts: EndpointHosts;
  readonly ownNode: () => Node | undefined;
}

export interface FederationParts {
  readonly links: LinkManager;
  readonly service: Service;
  whileElected(term: NodeDeps): Service;
  warnings(): readonly string[];
}

export function federationParts(deps: NodeDeps, settings: FederationSettings): FederationParts {
  const store = new SecretStore(deps);
  const links = new LinkManager({ ...deps, ...settings, store, kind: 'cluster', version: VERSION.gitVersion });
  const parts: readonly FederationPart[] = [
    { whileElected: (term) => keepRecords(term, links), warnings: () => links.warnings() },
    { whileElected: (term) => keepInventory(term, links) },
    { onEveryPeer: (environment) => dataServers(environment, settings) },
    protectionPart({ data: (term) => protectedData(term, settings) }),
    { whileElected: (term) => dnsRecords(term, dnsNetwork(term)) },
    servicesPart(servicesSettings(settings)),
  ];
  const servicesOf = (when: 'onEveryPeer' | 'whileElected', base: NodeDeps) =>
    parts.flatMap((part) => part[when]?.({ ...base, links, nodeName: settings.nodeName }) ?? []);
  return {
    links,
    service: new ServiceGroup('federation', [store, links, ...servicesOf('onEveryPeer', deps)], deps.log),
    whileElected: (term) => new ServiceGroup('federation', servicesOf('whileElected', term), deps.log),
    warnings: () => parts.flatMap((part) => part.warnings?.() ?? []),
  };
}

function servicesSettings({ mesh, hosts, ownNode }: FederationSettings): ServicesSettings {
  return {
    hosts,
    address() {
      const node = ownNode();
      return node && podNetworkAddress(node);
    },
    peers: {
      names: () => mesh.peers().flatMap(({ name, liveness }) => (liveness === 'dead' ? [] : [name])),
      onChange: (listener) => mesh.onChange(listener),
    },
  };
}
