/**
 * Deletes pods that may not keep their devices: those with a `NoExecute` taint that the claim does not tolerate, and
 * those that lost when two sides of a network partition allocated the same claim or the same device. A conflict is read
 * again from the API before it costs a pod.
 */
import { rfc3339 } from '../../../base/clock.js';
import { compareText } from '../../../base/text-order.js';
import { deviceIdOf, isExclusive, isReservedFor, resultsOf, tolerates } from '../../../api/devices/claims.js';
import { isNotFound } from '../../../api/errors.js';
import { keyOf, splitKey, type Stored } from '../../../api/object.js';
import { NODES, PODS, RESOURCECLAIMS, RESOURCESLICES } from '../../../api/resource.js';
import type { Pod } from '../../../api/types/core-v1.js';
import type { DeviceTaint, DeviceToleration, ResourceClaim, ResourceSlice } from '../../../api/types/resource-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { claimKeysOf, indexOf, isDone, type ClaimUsers } from './claim-users.js';

/** Timers overflow after some weeks. */
const MAX_WAIT_MS = 86_400_000;

const taintedIn = ({ spec: { driver, pool, devices = [] } }: ResourceSlice) =>
  devices.flatMap(({ name, taints = [] }) =>
    taints
      .filter(({ effect }) => effect === 'NoExecute')
      .map((taint) => ({ id: deviceIdOf({ driver, pool: pool.name, device: name }), taint })),
  );

/** When the taint ends a pod; `Infinity` for never. */
export function evictionTimeMs(taint: DeviceTaint, tolerations: readonly DeviceToleration[] = []): number {
  const matching = tolerations.filter((toleration) => tolerates(toleration, taint));
  if (matching.length === 0) return 0;
  const seconds = Math.min(...matching.map(({ tolerationSeconds }) => Number(tolerationSeconds ?? Infinity)));
  return (Date.parse(taint.timeAdded ?? '') || 0) + Math.max(0, seconds) * 1000;
}

const isRunning = ({ status }: Pod) => status?.phase === 'Running';

export function deviceEvictionController(deps: SharedDeps, users: ClaimUsers): Controller {
  const { client, clock } = deps;
  const pods = deps.informers.of(PODS);
  const claims = deps.informers.of(RESOURCECLAIMS);
  const slices = deps.informers.of(RESOURCESLICES);
  const slicesTainting = indexOf(slices, (slice) => taintedIn(slice).map(({ id }) => id));
  const slicesOfPool = indexOf(slices, ({ spec }) => [`${spec.driver}/${spec.pool.name}`]);
  const waitFor = [claims, pods, slices, deps.informers.of(NODES)];
  const controller = new Controller(deps, { name: 'device-eviction', waitFor, reconcile });
  const wakeHolders = (id: string) => users.claimsOfDevice(id).forEach((claim) => controller.queue.add(keyOf(claim)));
  slices.addHandler({ onUpsert: (slice) => taintedIn(slice).forEach(({ id }) => wakeHolders(id)) });
  claims.addHandler({
    onUpsert: (claim) => {
      controller.queue.add(keyOf(claim));
      resultsOf(claim).filter(isExclusive).map(deviceIdOf).forEach(wakeHolders);
    },
  });
  pods.addHandler({
    onUpsert: (pod) => pod.spec?.nodeName && claimKeysOf(pod).forEach((key) => controller.queue.add(key)),
  });

  const podsOf = (claim: ResourceClaim) =>
    users.of(keyOf(claim)).filter((pod) => pod.spec?.nodeName && !isDone(pod) && !pod.metadata.deletionTimestamp);

  const isNewest = ({ spec }: ResourceSlice) =>
    slicesOfPool(`${spec.driver}/${spec.pool.name}`).every(
      (other) => (other.spec.pool.generation ?? 0) <= (spec.pool.generation ?? 0),
    );

  function taintTimeMs(claim: ResourceClaim): number {
    const times = resultsOf(claim).flatMap((result) =>
      slicesTainting(deviceIdOf(result))
        .filter(isNewest)
        .flatMap(taintedIn)
        .filter(({ id }) => id === deviceIdOf(result))
        .map(({ taint }) => evictionTimeMs(taint, result.tolerations)),
    );
    return times.reduce((a, b) => Math.min(a, b), Infinity);
  }

  /** Another claim with a better right to one of its devices: its pods run, or it was first. */
  function rivalOf(claim: ResourceClaim): Stored<ResourceClaim> | undefined {
    const rank = (one: ResourceClaim) =>
      `${podsOf(one).some(isRunning) ? 0 : 1} ${one.status?.allocation?.allocationTimestamp} ${one.metadata.uid}`;
    const hasWhole = (other: ResourceClaim, id: string) =>
      resultsOf(other).some((one) => isExclusive(one) && deviceIdOf(one) === id);
    const ids = resultsOf(claim).filter(isExclusive).map(deviceIdOf);
    const rivals = ids.flatMap((id) =>
      users.claimsOfDevice(id).filter((other) => other !== claim && hasWhole(other, id)),
    );
    return rivals.find((other) => compareText(rank(other), rank(claim)) < 0);
  }

  /** If not, the change that the cache lacks wakes this controller again. */
  async function isCurrent({
    metadata: { namespace, name, resourceVersion },
  }: Stored<ResourceClaim>): Promise<boolean> {
    return (await client.get(RESOURCECLAIMS, namespace, name)).metadata.resourceVersion === resourceVersion;
  }

  async function reconcile(key: string): Promise<ReconcileResult> {
    const { namespace, name } = splitKey(key);
    const claim = claims.get(namespace, name);
    if (!claim) return {};
    const all = podsOf(claim);
    const rival = all.length > 0 ? rivalOf(claim) : undefined;
    // A pod that has its reservation keeps it when the labels of its node change.
    const lost = rival
      ? all
      : all.filter((pod) => isRunning(pod) && !isReservedFor(claim, pod) && !users.reaches(pod, claim));
    if (lost.length > 0 && (await isCurrent(claim)) && (!rival || (await isCurrent(rival)))) {
      const why = `its ResourceClaim ${name} ${rival ? 'has a device of another claim' : 'is not allocated for its node'}`;
      for (const pod of lost) await evict(deps, pod, 'DeviceAllocationConflict', `Deleting pod: ${why}`);
    }
    const waitMs = all.length > 0 ? taintTimeMs(claim) - clock.nowMs() : Infinity;
    if (waitMs > 0) return waitMs === Infinity ? {} : { requeueAfterMs: Math.min(waitMs, MAX_WAIT_MS) };
    const message = 'Device Taint manager: deleting due to NoExecute taint';
    for (const pod of all)
      if (isReservedFor(claim, pod)) await evict(deps, pod, 'DeletionByDeviceTaintManager', message);
    return {};
  }

  return controller;
}

async function evict(deps: SharedDeps, pod: Stored<Pod>, reason: string, message: string): Promise<void> {
  const { client, clock } = deps;
  const events = deps.events('device-taint-eviction-controller');
  const { namespace, name, uid } = pod.metadata;
  try {
    // A pod's claim is deallocated as soon as the pod has ended, which the cache may not show yet.
    const current = await client.get(PODS, namespace, name);
    if (current.metadata.uid !== uid || current.metadata.deletionTimestamp || isDone(current)) return;
    const condition = {
      type: 'DisruptionTarget',
      status: 'True',
      reason,
      message,
      lastTransitionTime: rfc3339(clock.nowMs()),
    };
    const patch = { metadata: { uid }, status: { conditions: [condition] } };
    await client.patch(PODS, namespace, name, 'strategic', patch, { subresource: 'status' });
    await client.delete(PODS, namespace, name, { preconditions: { uid } });
    events.event({ apiVersion: 'v1', kind: 'Pod', ...pod }, 'Warning', reason, message);
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
}
