/**
 * The pod resources API, from which monitoring agents learn which container has which device. No CPU or memory is
 * pinned here.
 */
import type { Stored } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';
import { podContainers } from '../kubelet/pod-model.js';
import type { DraClaims } from './dra-claims.js';
import type { Ledger } from './ledger.js';
import { METHODS } from './protocol.js';
import { RpcServer } from './rpc.js';
import type { DeviceSource } from './source.js';

interface Deps {
  readonly pods: () => readonly Stored<Pod>[];
  readonly ledger: Ledger;
  readonly claims: Pick<DraClaims, 'ofContainer'>;
  readonly sources: () => ReadonlyMap<string, DeviceSource>;
}

export function podResourcesServer({ pods, ledger, claims, sources }: Deps): RpcServer {
  const deviceOf = (resource: string, id: string) => {
    const nodes = sources().get(resource)?.devices.get(id)?.numaNodes ?? [];
    return {
      resource,
      ids: [id],
      ...(nodes.length > 0 ? { topology: { nodes: nodes.map((one) => ({ id: one })) } } : {}),
    };
  };
  const containerOf = (pod: Stored<Pod>, name: string) => ({
    name,
    devices: ledger.allocations
      .filter((one) => one.pod === pod.metadata.uid && one.container === name)
      .flatMap(({ resource, ids }) => ids.map((id) => deviceOf(resource, id))),
    claims: claims.ofContainer(pod, name).map(({ claim, prepared }) => ({
      name: claim.name,
      namespace: claim.namespace,
      resources: prepared.map((device) => ({ ...device, cdi: device.cdi.map((one) => ({ name: one })) })),
    })),
  });
  const describe = (pod: Stored<Pod>) => ({
    name: pod.metadata.name,
    namespace: pod.metadata.namespace,
    containers: podContainers(pod)
      .filter(({ kind }) => kind === 'app' || kind === 'sidecar')
      .map(({ spec }) => containerOf(pod, spec.name)),
  });
  return new RpcServer()
    .handle(METHODS.listPods, () => ({ pods: pods().map(describe) }))
    .handle(METHODS.getPod, ({ name, namespace }: { name: string; namespace: string }) => {
      const pod = pods().find(({ metadata }) => metadata.name === name && metadata.namespace === namespace);
      if (!pod) throw new Error(`pod ${name} in namespace ${namespace} not found`);
      return { pod: describe(pod) };
    })
    .handle(METHODS.allocatable, () => ({
      devices: [...sources()].flatMap(([resource, { devices }]) =>
        [...devices].filter(([, { healthy }]) => healthy).map(([id]) => deviceOf(resource, id)),
      ),
    }));
}
