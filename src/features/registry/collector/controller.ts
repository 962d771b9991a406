/**
 * Removes the unused images that deployments have built from the cluster's registry. Each machine then deletes the
 * blobs that nothing refers to any more.
 */
import { rfc3339 } from '../../../base/clock.js';
import type { Stored } from '../../../api/object.js';
import { CLUSTER_REGISTRY } from '../../../api/registry/names.js';
import { RECORD_LABEL, RECORD_NAMESPACE, UNUSED_SINCE } from '../../../api/registry/records.js';
import {
  CONFIGMAPS,
  CRONJOBS,
  DAEMONSETS,
  DEPLOYMENTS,
  JOBS,
  PODS,
  REPLICASETS,
  STATEFULSETS,
  type ResourceRef,
} from '../../../api/resource.js';
import type { ReplicaSet } from '../../../api/types/apps-v1.js';
import type { ConfigMap, PodSpec } from '../../../api/types/core-v1.js';
import { Controller, type ReconcileResult } from '../../../client/controller.js';
import { sealedInformer, TenantWork, type Sealed } from '../../../client/tenant-work.js';
import type { SharedDeps } from '../../../control/controllers/deps.js';
import { planCollection, usedImages } from './plan.js';

const KEY = 'images';
const INTERVAL_MS = 600_000;

const isRecord = ({ metadata }: ConfigMap) =>
  metadata.namespace === RECORD_NAMESPACE && metadata.labels?.[RECORD_LABEL] !== undefined;

/** `retentionDays` is for images with a tag; 0 keeps them for ever. */
export function registryImagesController(deps: SharedDeps, retentionDays: number): Controller {
  const { client, clock, informers } = deps;
  const maps = sealedInformer(informers.of(CONFIGMAPS));
  const pods = sealedInformer(informers.of(PODS));
  const cronJobs = sealedInformer(informers.of(CRONJOBS));
  // Old ReplicaSets count too, so that a Deployment can be rolled back.
  const sets = [DEPLOYMENTS, REPLICASETS, STATEFULSETS, DAEMONSETS, JOBS].map((kind) =>
    sealedInformer(informers.of(kind as ResourceRef<ReplicaSet>)),
  );
  const controller = new Controller(deps, {
    name: 'registry-images',
    waitFor: [maps, pods, cronJobs, ...sets],
    reconcile,
  });
  maps.addHandler({ onUpsert: (map) => (isRecord(map) ? controller.queue.addAfter(KEY, INTERVAL_MS) : undefined) });
  // A pod that lives between two runs must count as a use as well.
  pods.addHandler({
    onUpsert: ({ spec }, previous) => {
      if (!previous && spec?.containers.some(({ image }) => image?.startsWith(`${CLUSTER_REGISTRY}/`)))
        controller.queue.addAfter(KEY, 1_000);
    },
  });

  const tenants = new TenantWork(deps, controller.name);
  const imagesIn = <T>(objects: Sealed<T>, specOf: (object: T) => PodSpec | undefined) =>
    tenants.scan({ objects }, (own, namespace) => own.objects.flatMap((one) => usedImages(namespace, specOf(one))));
  const scanUses = () => [
    imagesIn(pods.all(), ({ spec }) => spec),
    imagesIn(cronJobs.all(), ({ spec }) => spec?.jobTemplate.spec?.template.spec),
    ...sets.map((set) => imagesIn(set.all(), ({ spec }) => spec?.template?.spec)),
  ];

  const mark = ({ metadata: { name, resourceVersion } }: Stored<ConfigMap>, since: string | null) =>
    client.patch(CONFIGMAPS, RECORD_NAMESPACE, name, 'merge', {
      metadata: { resourceVersion, annotations: { [UNUSED_SINCE]: since } },
    });

  async function reconcile(): Promise<ReconcileResult | void> {
    const records = maps.list(RECORD_NAMESPACE).filter(isRecord);
    if (records.length === 0) return;
    const uses = scanUses();
    const images = uses.flatMap(({ results }) => results);
    const plan = planCollection(records, images, clock.nowMs(), retentionDays * 86_400_000 || Infinity);
    for (const map of plan.usedAgain) await mark(map, null);
    // The other side of a partition, or a namespace that was skipped, may be using any image.
    if (!deps.majority.held() || uses.some(({ skipped }) => skipped.length > 0)) return { requeueAfterMs: INTERVAL_MS };
    for (const map of plan.unused) await mark(map, rfc3339(clock.nowMs()));
    // A push that came in between fails the precondition.
    for (const {
      metadata: { name, resourceVersion },
    } of plan.expired)
      await client.delete(CONFIGMAPS, RECORD_NAMESPACE, name, { preconditions: { resourceVersion } });
    return { requeueAfterMs: INTERVAL_MS };
  }
  return controller;
}
