/**
 * Keeps a VolumeAttachment for each node that has to reach a CSI driver's volume; the driver's own sidecar acts on
 * them.
 */
import { isAlreadyExists, isNotFound } from '../../../api/errors.js';
import type { Stored } from '../../../api/object.js';
import {
  CSIDRIVERS,
  LEASES,
  NODES,
  PERSISTENTVOLUMECLAIMS,
  PERSISTENTVOLUMES,
  PODS,
  VOLUMEATTACHMENTS,
} from '../../../api/resource.js';
import { attachmentName, isAttachmentName, needsAttachment } from '../../../api/storage/attachments.js';
import { claimNamesOf, writeLeaseName } from '../../../api/storage/claims.js';
import type { Lease } from '../../../api/types/coordination-v1.js';
import type { Node, PersistentVolume, Pod } from '../../../api/types/core-v1.js';
import type { VolumeAttachment } from '../../../api/types/storage-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { BY_NAMESPACE } from '../informer-set.js';
import { isPodTerminated } from '../pod-state.js';
import { isLeaseAbandoned, isUnmounting, planAttachments } from './plan.js';
import { isPoweredOff } from '../../../api/cloud-nodes.js';

/** A node that lost the right to write is waited for; its Lease is read, for it changes every two seconds. */
const LOOK_MS = 1_000;

export function attachDetachController(deps: SharedDeps): Controller {
  const { client, clock } = deps;
  const volumes = deps.informers.of(PERSISTENTVOLUMES);
  const claims = deps.informers.of(PERSISTENTVOLUMECLAIMS);
  const pods = deps.informers.of(PODS);
  const drivers = deps.informers.of(CSIDRIVERS);
  const attachments = deps.informers.of(VOLUMEATTACHMENTS);
  const machines = deps.informers.of(NODES);
  const controller = new Controller(deps, {
    name: 'attachdetach',
    waitFor: [volumes, claims, pods, drivers, attachments, machines],
    reconcile,
  });
  /** The last report about waiting nodes, by volume. */
  const said = new Map<string, string>();
  /** The state of each unsettled volume and when it began, by the monotonic clock. */
  const looks = new Map<string, { readonly look: string; readonly sinceMs: number }>();
  const isOurs = (volume: PersistentVolume | undefined) =>
    volume !== undefined && needsAttachment(volume, drivers.get('', volume.spec?.csi?.driver ?? ''));
  const wake = (pod: Stored<Pod>) => {
    for (const name of claimNamesOf(pod)) {
      const volume = claims.get(pod.metadata.namespace, name)?.spec?.volumeName;
      if (volume && isOurs(volumes.get('', volume))) controller.queue.add(volume);
    }
  };

  pods.addHandler({
    onUpsert: (pod, previous) => {
      const isNews = !previous || previous.spec?.nodeName !== pod.spec?.nodeName || isPodTerminated(pod);
      if (isNews && pod.spec?.nodeName) wake(pod);
    },
    onDelete: wake,
  });
  volumes.addHandler({
    onUpsert: (volume) => {
      if (isOurs(volume)) controller.queue.add(volume.metadata.name);
    },
  });
  attachments.addHandler({
    onUpsert: (attachment, previous) => {
      controller.queue.add(attachment.spec.source.persistentVolumeName ?? '');
      if (attachment.status?.attached && previous && !previous.status?.attached) tellAttached(deps, attachment);
    },
    onDelete: ({ spec }) => controller.queue.add(spec.source.persistentVolumeName ?? ''),
  });

  async function reconcile(name: string): Promise<ReconcileResult | void> {
    const volume = volumes.get('', name);
    const present = attachments
      .list()
      .filter(({ metadata, spec }) => spec.source.persistentVolumeName === name && isAttachmentName(metadata.name));
    if (name === '' || (!isOurs(volume) && present.length === 0)) return forget(name);
    const users = usersOf(deps, volume);
    const nodes = new Set(users.map(({ spec }) => spec?.nodeName ?? ''));
    const isSettled = present.length === nodes.size && present.every(({ spec }) => nodes.has(spec.nodeName));
    if (isSettled) return forget(name);
    const lease = await leaseOf(deps, name);
    const holder = lease?.spec?.holderIdentity ?? '';
    const idleMs = unchangedMs(name, [lease?.metadata.resourceVersion, ...[...nodes].toSorted()].join());
    if (
      lease &&
      volume &&
      holder &&
      !nodes.has(holder) &&
      isLeaseAbandoned(lease, volume, runningNode(deps, holder), idleMs)
    ) {
      // The change goes through the Lease, so it is rejected without a majority or if it races with a renewal.
      await client.update(LEASES, { ...lease, spec: { ...lease.spec, holderIdentity: '' } });
    }
    const isMounted = (node: string) => isUnmounting(volume, runningNode(deps, node), idleMs);
    const plan = planAttachments(volume, nodes, present, holder, isMounted);
    for (const { metadata } of plan.detach) await detach(deps, metadata.name);
    for (const node of plan.attach) if (volume) await attach(deps, volume, node);
    const text = JSON.stringify(plan.blocked);
    if (plan.blocked.length > 0 && said.get(name) !== text) {
      said.set(name, text);
      for (const pod of users)
        if (plan.blocked.some(({ node }) => node === pod.spec?.nodeName)) tellBlocked(deps, pod, name);
    }
    return { requeueAfterMs: LOOK_MS };
  }

  function forget(volume: string): void {
    said.delete(volume);
    looks.delete(volume);
  }

  function unchangedMs(volume: string, look: string): number {
    const nowMs = clock.monotonicMs();
    const known = looks.get(volume);
    if (known?.look === look) return nowMs - known.sinceMs;
    looks.set(volume, { look, sinceMs: nowMs });
    return 0;
  }

  return controller;
}

/** Pods that have the volume, or are about to. */
function usersOf({ informers }: SharedDeps, volume: PersistentVolume | undefined): Pod[] {
  const claims = informers.of(PERSISTENTVOLUMECLAIMS);
  const pods = informers.of(PODS);
  const { namespace = '', name = '', uid } = volume?.spec?.claimRef ?? {};
  if (!volume || claims.get(namespace, name)?.metadata.uid !== uid) return [];
  return pods
    .byIndex(BY_NAMESPACE, namespace)
    .filter((pod) => pod.spec?.nodeName && !isPodTerminated(pod) && claimNamesOf(pod).includes(name));
}

async function leaseOf({ client }: SharedDeps, volume: string): Promise<Lease | undefined> {
  try {
    return await client.get(LEASES, 'kube-system', writeLeaseName(volume));
  } catch (error) {
    if (isNotFound(error)) return undefined;
    throw error;
  }
}

async function attach(
  { client }: SharedDeps,
  { metadata, spec }: Stored<PersistentVolume>,
  nodeName: string,
): Promise<void> {
  const { driver = '', volumeHandle = '' } = spec?.csi ?? {};
  try {
    await client.create(VOLUMEATTACHMENTS, {
      apiVersion: 'storage.k8s.io/v1',
      kind: 'VolumeAttachment',
      metadata: { name: attachmentName(volumeHandle, driver, nodeName) },
      spec: { attacher: driver, nodeName, source: { persistentVolumeName: metadata.name } },
    });
  } catch (error) {
    if (!isAlreadyExists(error)) throw error;
  }
}

async function detach({ client }: SharedDeps, name: string): Promise<void> {
  try {
    await client.delete(VOLUMEATTACHMENTS, '', name);
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
}

function tellAttached(deps: SharedDeps, { spec }: VolumeAttachment): void {
  const events = deps.events('attachdetach-controller');
  const volumes = deps.informers.of(PERSISTENTVOLUMES);
  const name = spec.source.persistentVolumeName ?? '';
  for (const pod of usersOf(deps, volumes.get('', name))) {
    if (pod.spec?.nodeName !== spec.nodeName) continue;
    const text = `AttachVolume.Attach succeeded for volume "${name}" `;
    events.event({ ...pod, apiVersion: 'v1', kind: 'Pod' }, 'Normal', 'SuccessfulAttachVolume', text);
  }
}

function tellBlocked(deps: SharedDeps, pod: Pod, name: string): void {
  const events = deps.events('attachdetach-controller');
  const text = `Multi-Attach error for volume "${name}" Volume is already exclusively attached to one node and can't be attached to another`;
  events.event({ ...pod, apiVersion: 'v1', kind: 'Pod' }, 'Warning', 'FailedAttachVolume', text);
}

/** A machine that is known to be off is not waited for, like one whose Node was deleted. */
function runningNode({ informers }: SharedDeps, name: string): Node | undefined {
  const node = informers.of(NODES).get('', name);
  return node && !isPoweredOff(node) ? node : undefined;
}
