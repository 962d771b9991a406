/**
 * Lets upstream kubelets join and reach the rest of the cluster, while the ConfigMap `kube-system/kubelet-nodes`
 * exists. Without it this controller creates nothing.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Service as Running } from '../../../base/lifecycle.js';
import { CLUSTER_INFO } from '../../../api/bootstrap-token.js';
import { isAlreadyExists } from '../../../api/errors.js';
import { KUBELET_NODES } from '../../../api/skein/node-kinds.js';
import { CONFIGMAPS, ENDPOINTSLICES, NODES, SERVICES } from '../../../api/resource.js';
import type { ConfigMap } from '../../../api/types/core-v1.js';
import type { EndpointSlice } from '../../../api/types/discovery-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { ApiEndpoints } from '../bootstrap/controller.js';
import type { SharedDeps } from '../deps.js';
import { listening } from '../listening.js';
import type { JoinFacts } from './join-objects.js';
import { commonApiPort, networkData, REMOTE_DNS, remoteDnsService, remoteDnsSlice } from './plan.js';

export interface KubeletNodesOptions {
  readonly apiEndpoints: ApiEndpoints;
  readonly facts: () => Omit<JoinFacts, 'apiPort' | 'dnsIp'>;
}

const [SETUP, NETWORK] = ['setup', 'network'];
const GATHER_MS = 100;
/** Deleted objects are created again within this time. */
const RESYNC_MS = 600_000;

export function kubeletNodesController(deps: SharedDeps, { apiEndpoints, facts }: KubeletNodesOptions): Running {
  const { client } = deps;
  const maps = deps.informers.of(CONFIGMAPS);
  const nodes = deps.informers.of(NODES);
  const services = deps.informers.of(SERVICES);
  const slices = deps.informers.of(ENDPOINTSLICES);
  const controller = new Controller(deps, {
    name: 'kubelet-nodes',
    waitFor: [maps, nodes, services, slices],
    reconcile,
  });
  const switchedOn = () => maps.get(KUBELET_NODES.namespace, KUBELET_NODES.name);
  const wake = () => (switchedOn() ? controller.queue.addAfter(NETWORK, GATHER_MS) : undefined);
  const onSlice = ({ metadata }: EndpointSlice) => (metadata.namespace === REMOTE_DNS.namespace ? wake() : undefined);
  nodes.addHandler({ onUpsert: wake, onDelete: wake });
  slices.addHandler({ onUpsert: onSlice, onDelete: onSlice });
  maps.addHandler({
    onUpsert: ({ metadata: { namespace, name }, data }, previous) => {
      if (namespace !== KUBELET_NODES.namespace || name !== KUBELET_NODES.name) return;
      if (!previous || previous.data?.['api-port'] !== data?.['api-port']) controller.queue.add(SETUP);
      wake();
    },
  });

  async function reconcile(key: string): Promise<ReconcileResult | void> {
    const map = switchedOn();
    if (!map) return;
    const apiPort = commonApiPort(apiEndpoints.current());
    if (apiPort === undefined) return { requeueAfterMs: 1_000 };
    await (key === SETUP ? setUp(apiPort) : publishNetwork(map));
    return { requeueAfterMs: RESYNC_MS };
  }

  async function setUp(apiPort: number): Promise<void> {
    const { joinObjects, publicKubeconfig } = await import('./join-objects.js');
    const dns =
      services.get(REMOTE_DNS.namespace, REMOTE_DNS.name) ?? (await client.create(SERVICES, remoteDnsService()));
    const all = { ...facts(), apiPort, dnsIp: dns.spec?.clusterIP ?? '' };
    for (const [resource, object] of joinObjects(all)) {
      await client.create(resource, object).catch((error: unknown) => {
        if (!isAlreadyExists(error)) throw error;
      });
    }
    // This is written last, because its signature tells `skein token create` that a kubelet can join.
    const kubeconfig = publicKubeconfig(all);
    const info = maps.get(CLUSTER_INFO.namespace, CLUSTER_INFO.name);
    if (!info) await client.create(CONFIGMAPS, { metadata: { ...CLUSTER_INFO }, data: { kubeconfig } });
    else if (info.data?.['kubeconfig'] !== kubeconfig)
      await client.update(CONFIGMAPS, { ...info, data: { kubeconfig } });
  }

  async function publishNetwork(map: ConfigMap): Promise<void> {
    const data = networkData(nodes.list(), apiEndpoints.current(), facts().clusterCidr);
    if (!isDeepStrictEqual(map.data, data)) await client.update(CONFIGMAPS, { ...map, data });
    const wanted = remoteDnsSlice(slices.list(REMOTE_DNS.namespace), nodes.list());
    const present = slices.get(REMOTE_DNS.namespace, REMOTE_DNS.name);
    const addressesOf = ({ endpoints }: EndpointSlice) => (endpoints ?? []).flatMap(({ addresses }) => addresses);
    if (!present) await client.create(ENDPOINTSLICES, wanted);
    else if (!isDeepStrictEqual(addressesOf(present), addressesOf(wanted)))
      await client.update(ENDPOINTSLICES, { ...present, endpoints: wanted.endpoints ?? [] });
  }
  return listening(controller, () => apiEndpoints.onChange(wake));
}
