/**
 * Publishes the cluster's own Service ranges as the ServiceCIDR `kubernetes`, reports whether each range is ready, and
 * keeps a deleted one until no Service depends on it.
 */
import { isDeepStrictEqual } from 'node:util';
import { inNetwork, isSubnet, parseNetwork, requireNetwork, type IpNetwork } from '../../../base/ip-address.js';
import { clusterIpv6, IPV6_NAME, IPV6_NAMESPACE } from '../../../api/skein/cluster-ipv6.js';
import { withCondition } from '../../../api/conditions.js';
import { isAlreadyExists, isNotFound } from '../../../api/errors.js';
import { CONFIGMAPS, SERVICECIDRS, SERVICES } from '../../../api/resource.js';
import { isAllocatable, networksOf } from '../../../api/service-cidrs.js';
import type { Service } from '../../../api/types/core-v1.js';
import type { ServiceCIDR } from '../../../api/types/networking-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { clusterIpsOf } from './addresses.js';

export interface ServiceCidrOptions {
  readonly serviceCidr: string;
  /** The address range of pods. */
  readonly clusterCidr: string;
}

const DEFAULT_NAME = 'kubernetes';
const FINALIZER = 'networking.k8s.io/service-cidr-finalizer';
/** The window in which deletions of Services are handled together. */
const RELEASE_MS = 1_000;
/** No name of an object: asks which Services have lost their range. */
const ORPHANS = '/orphans';
/** Loopback, link-local, multicast and the like: nodes do not forward them. */
const SPECIAL = ['0.0.0.0/8', '127.0.0.0/8', '169.254.0.0/16', '224.0.0.0/4', '::/127', 'fe80::/10', 'ff00::/8'].map(
  requireNetwork,
);

const READY = { type: 'Ready', status: 'True', reason: 'Ready', message: 'Kubernetes Service CIDR is ready' };
const TERMINATING = {
  type: 'Ready',
  status: 'False',
  reason: 'Terminating',
  message: 'Services still have addresses of this range: delete them, or add a ServiceCIDR that covers them',
};

export function serviceCidrController(deps: SharedDeps, options: ServiceCidrOptions): Controller {
  const { client } = deps;
  const ranges = deps.informers.of(SERVICECIDRS);
  const services = deps.informers.of(SERVICES);
  const maps = deps.informers.of(CONFIGMAPS);
  const controller = new Controller(deps, { name: 'servicecidr', waitFor: [ranges, services, maps], reconcile });
  const ipv6 = () => clusterIpv6(maps.get(IPV6_NAMESPACE, IPV6_NAME));
  const ownNetworks = () => [options.serviceCidr, ipv6()?.services].flatMap((cidr) => parseNetwork(cidr) ?? []);

  const wakeTerminating = () => {
    for (const { metadata } of ranges.list()) {
      if (metadata.deletionTimestamp) controller.queue.addAfter(metadata.name, RELEASE_MS);
    }
  };
  controller.queue.add(DEFAULT_NAME);
  controller.queue.add(ORPHANS);
  ranges.addHandler({
    onUpsert: ({ metadata }) => {
      controller.queue.add(metadata.name);
      wakeTerminating();
    },
    onDelete: ({ metadata }) => {
      controller.queue.add(metadata.name);
      controller.queue.addAfter(ORPHANS, RELEASE_MS);
    },
  });
  services.addHandler({
    onUpsert: (service, before) => {
      if (before && !isDeepStrictEqual(before.spec?.clusterIPs, service.spec?.clusterIPs)) wakeTerminating();
    },
    onDelete: wakeTerminating,
  });
  maps.addHandler({
    onUpsert: ({ metadata }) => {
      if (metadata.name === IPV6_NAME && metadata.namespace === IPV6_NAMESPACE) controller.queue.add(DEFAULT_NAME);
    },
  });

  async function reconcile(name: string): Promise<ReconcileResult | void> {
    if (name === ORPHANS) {
      return reportOrphans(deps, services.list(), [...ownNetworks(), ...ranges.list().flatMap(networksOf)]);
    }
    const range = ranges.get('', name);
    try {
      if (range?.metadata.deletionTimestamp) await release(range);
      else if (range) await keep(range);
      else if (name === DEFAULT_NAME) {
        await client.create(SERVICECIDRS, {
          metadata: { name, finalizers: [FINALIZER] },
          spec: { cidrs: ownNetworks() },
        });
      }
    } catch (error) {
      if (!isNotFound(error) && !isAlreadyExists(error)) throw error;
    }
  }

  async function keep(range: ServiceCIDR): Promise<void> {
    const { name, finalizers = [] } = range.metadata;
    const [present, own] = [range.spec?.cidrs ?? [], ownNetworks()];
    // The cluster may get IPv6 later.
    const cidrs = name === DEFAULT_NAME && present.length === 1 && present[0] === own[0] ? own : present;
    let stored = range;
    if (!finalizers.includes(FINALIZER) || cidrs.length > present.length) {
      const metadata = { ...range.metadata, finalizers: [...new Set([...finalizers, FINALIZER])] };
      stored = await client.update(SERVICECIDRS, { ...range, metadata, spec: { cidrs } });
    }
    const taken = overlapOf(stored, ownNetworks(), [options.clusterCidr, ipv6()?.prefix]);
    const message = `It overlaps ${taken}, which belongs to pods or cannot be routed`;
    await setReady(deps, stored, taken ? { type: 'Ready', status: 'False', reason: 'Overlapping', message } : READY);
  }

  /** No write after the deletion allocates from it, so a consistent list has every Service that did. */
  async function release(range: ServiceCIDR): Promise<void> {
    const { finalizers = [] } = range.metadata;
    if (!finalizers.includes(FINALIZER)) return;
    const [own, others] = [
      networksOf(range),
      [...ownNetworks(), ...ranges.list().filter(isAllocatable).flatMap(networksOf)],
    ];
    const dependsOnIt = (service: Service) =>
      clusterIpsOf(service).some(
        (ip) => own.some((one) => inNetwork(ip, one)) && !others.some((one) => inNetwork(ip, one)),
      );
    if (services.list().some(dependsOnIt) || (await client.list(SERVICES)).items.some(dependsOnIt)) {
      return setReady(deps, range, TERMINATING);
    }
    const metadata = { ...range.metadata, finalizers: finalizers.filter((finalizer) => finalizer !== FINALIZER) };
    await client.update(SERVICECIDRS, { ...range, metadata });
  }

  return controller;
}

async function setReady({ client, clock }: SharedDeps, range: ServiceCIDR, condition: typeof READY): Promise<void> {
  const conditions = withCondition(range.status?.conditions, condition, clock.nowMs());
  if (isDeepStrictEqual(conditions, range.status?.conditions)) return;
  await client.updateStatus(SERVICECIDRS, { ...range, status: { conditions } });
}

/** One side of a network partition can delete a range that the other allocates from. Such a Service keeps working. */
function reportOrphans(deps: SharedDeps, services: readonly Service[], networks: readonly IpNetwork[]): void {
  for (const service of services) {
    const ip = clusterIpsOf(service).find((one) => !networks.some((network) => inNetwork(one, network)));
    if (ip === undefined) continue;
    const text = `Cluster IP ${ip} is in no ServiceCIDR; add one that covers it, or recreate the Service`;
    deps
      .events('ipallocator-repair-controller')
      .event({ ...service, apiVersion: 'v1', kind: 'Service' }, 'Warning', 'ClusterIPOutOfRange', text);
  }
}

function overlapOf(
  range: ServiceCIDR,
  ownNetworks: readonly IpNetwork[],
  podCidrs: readonly (string | undefined)[],
): IpNetwork | undefined {
  const added = networksOf(range).filter((network) => !ownNetworks.some((own) => isSubnet(network, own)));
  const pods = podCidrs.flatMap((cidr) => parseNetwork(cidr) ?? []);
  return [...pods, ...SPECIAL].find((taken) =>
    added.some((network) => isSubnet(network, taken) || isSubnet(taken, network)),
  );
}
