/** Services across clusters, by the Multi-Cluster Services API. */
import { ServiceGroup } from '../../../base/lifecycle.js';
import { Controller } from '../../../client/controller.js';
import type { EndpointHosts } from '../../../node/proxy/host-endpoints.js';
import { install, manifestOf } from '../definitions.js';
import { whileFollowing } from '../links/record-keeper.js';
import type { FederationEnvironment, FederationPart } from '../part.js';
import { Catalog } from './catalog.js';
import { Exporter } from './exporter.js';
import { ImportProxy } from './import-proxy.js';
import { Importer, type LivingPeers } from './importer.js';
import { DEFINITIONS } from './resources.js';

export interface ServicesSettings {
  /** This node's address in the pod network. */
  readonly address: () => string | undefined;
  readonly peers: LivingPeers;
  readonly hosts?: EndpointHosts;
}

export function servicesPart({ address, peers, hosts }: ServicesSettings): FederationPart {
  let shared: Catalog | undefined;
  const catalogOf = (environment: FederationEnvironment) => (shared ??= new Catalog(environment));
  return {
    onEveryPeer(environment) {
      const catalog = catalogOf(environment);
      const services = [
        catalog,
        new Exporter(environment, catalog, hosts),
        new ImportProxy(environment, catalog, address),
      ];
      return new ServiceGroup('services', services, environment.log);
    },
    whileElected(environment) {
      const reconcile = () => install(environment.client, DEFINITIONS.map(manifestOf));
      const installer = new Controller(environment, { name: 'service-definitions', waitFor: [], reconcile });
      const services = [
        whileFollowing(environment.links, installer, () => installer.queue.add('definitions')),
        new Importer(environment, catalogOf(environment), peers),
      ];
      return new ServiceGroup('services', services, environment.log);
    },
  };
}
