/**
 * What the cluster knows of this node's CSI drivers, as upstream's kubelet keeps it: the CSINode of its name, and in
 * its Node the topology labels and the attached volumes that are in use.
 */
import { sameJson } from '../../base/same-json.js';
import type { Stored } from '../../api/object.js';
import { isAlreadyExists, isNotFound } from '../../api/errors.js';
import { CSIDRIVERS, CSINODES, NODES } from '../../api/resource.js';
import type { Node } from '../../api/types/core-v1.js';
import type { CSINode, CSINodeDriver } from '../../api/types/storage-v1.js';
import type { Client } from '../../client/client.js';
import type { CsiDriver } from './driver-registry.js';

const NODE_IDS = 'csi.volume.kubernetes.io/nodeid';

export async function publishDrivers(client: Client, nodeName: string, drivers: readonly CsiDriver[]): Promise<void> {
  const node = await client.get(NODES, '', nodeName);
  const wanted = drivers
    .map(({ name, nodeId, topology, maxVolumes }): CSINodeDriver => {
      const keys = Object.keys(topology).toSorted();
      return {
        name,
        nodeID: nodeId,
        topologyKeys: keys,
        ...(maxVolumes > 0 ? { allocatable: { count: maxVolumes } } : {}),
      };
    })
    .toSorted((a, b) => (a.name < b.name ? -1 : 1));
  // The labels are written first, because a client that reads the keys looks up their values.
  await labelNode(client, node, drivers);
  const present = await find(client, nodeName);
  if (present) {
    const listed = (present.spec.drivers ?? []).map((one) => ({ ...one, topologyKeys: one.topologyKeys ?? [] }));
    if (sameJson(listed, wanted)) return;
    // The API allows only an entry's limit to change, so an entry that differs in other fields is removed first.
    const fixed = (one: object) => ({ ...one, allocatable: {} });
    const kept = listed.filter((one) =>
      wanted.every((other) => other.name !== one.name || sameJson(fixed(other), fixed(one))),
    );
    const cleared =
      kept.length < listed.length ? await client.update(CSINODES, { ...present, spec: { drivers: kept } }) : present;
    await client.update(CSINODES, { ...cleared, spec: { drivers: wanted } });
    return;
  }
  if (wanted.length === 0) return;
  const owner = { apiVersion: 'v1', kind: 'Node', name: nodeName, uid: node.metadata.uid };
  try {
    await client.create(CSINODES, {
      apiVersion: 'storage.k8s.io/v1',
      kind: 'CSINode',
      metadata: { name: nodeName, ownerReferences: [owner] },
      spec: { drivers: wanted },
    });
  } catch (error) {
    if (!isAlreadyExists(error)) throw error;
    await publishDrivers(client, nodeName, drivers);
  }
}

/** A driver's `nodeAllocatableUpdatePeriodSeconds`, in milliseconds. */
export async function updatePeriodMsOf(client: Client, driver: string): Promise<number | undefined> {
  const { items } = await client.list(CSIDRIVERS, { resourceVersion: '0' });
  const seconds = items.find(({ metadata }) => metadata.name === driver)?.spec.nodeAllocatableUpdatePeriodSeconds;
  return seconds === undefined ? undefined : Number(seconds) * 1000;
}

/** An attached volume is not detached from a node that reports it in use. Calls must not overlap. */
export async function reportInUse(client: Client, nodeName: string, volume: string, isInUse: boolean): Promise<void> {
  const before = (await client.get(NODES, '', nodeName)).status?.volumesInUse ?? [];
  if (before.includes(volume) === isInUse) return;
  const volumesInUse = isInUse ? [...before, volume].toSorted() : before.filter((one) => one !== volume);
  await client.patch(NODES, '', nodeName, 'merge', { status: { volumesInUse } }, { subresource: 'status' });
}

async function labelNode(client: Client, { metadata }: Stored<Node>, drivers: readonly CsiDriver[]): Promise<void> {
  const topology = Object.assign({}, ...drivers.map((driver) => driver.topology)) as Record<string, string>;
  const clash = drivers.find((driver) =>
    Object.entries(driver.topology).some(([key, value]) => topology[key] !== value),
  );
  if (clash) throw new Error(`CSI driver ${clash.name} reports a topology that conflicts with another driver's`);
  const ids = Object.fromEntries(drivers.map(({ name, nodeId }) => [name, nodeId]));
  const annotation = drivers.length > 0 ? JSON.stringify(ids) : undefined;
  const labels = Object.entries(topology).filter(([key, value]) => metadata.labels?.[key] !== value);
  if (labels.length === 0 && metadata.annotations?.[NODE_IDS] === annotation) return;
  await client.patch(NODES, '', metadata.name, 'merge', {
    metadata: { labels: Object.fromEntries(labels), annotations: { [NODE_IDS]: annotation ?? null } },
  });
}

async function find(client: Client, name: string): Promise<CSINode | undefined> {
  try {
    return await client.get(CSINODES, '', name);
  } catch (error) {
    if (isNotFound(error)) return undefined;
    throw error;
  }
}
