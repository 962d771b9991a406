/**
 * Shows each linked cluster as a ClusterProfile (KEP-4322) and this cluster's id as a ClusterProperty (KEP-2149).
 * Nothing reads them back.
 */
import { withCondition } from '../../../api/conditions.js';
import { isAlreadyExists } from '../../../api/errors.js';
import { LINK_LABEL, LINK_NAMESPACE } from '../../../api/skein/links.js';
import type { KubeObject } from '../../../api/object.js';
import type { ResourceRef } from '../../../api/resource.js';
import type { Service } from '../../../base/lifecycle.js';
import { sameJson } from '../../../base/same-json.js';
import type { Client } from '../../../client/client.js';
import { Controller, type ControllerDeps } from '../../../client/controller.js';
import { CONDITIONS, install, listOf, manifestOf, objectOf, TEXT, type Definition } from '../definitions.js';
import type { LinkManager } from './link-manager.js';
import type { LinkedCluster } from './linked-cluster.js';
import { whileFollowing } from './record-keeper.js';

export const CLUSTERPROFILES: ResourceRef<ClusterProfile> = {
  group: 'multicluster.x-k8s.io',
  version: 'v1alpha1',
  resource: 'clusterprofiles',
  kind: 'ClusterProfile',
  namespaced: true,
};
export const CLUSTERPROPERTIES: ResourceRef = {
  group: 'about.k8s.io',
  version: 'v1beta1',
  resource: 'clusterproperties',
  kind: 'ClusterProperty',
  namespaced: false,
};
const CLUSTER_ID = 'cluster.clusterset.k8s.io';
const HEALTHY = 'ControlPlaneHealthy';
/** The resync interval. A resync repairs what another client has changed or deleted. */
const RESYNC_MS = 60_000;

export const DEFINITIONS: readonly Definition[] = [
  {
    resource: CLUSTERPROFILES,
    spec: objectOf({ displayName: TEXT, clusterManager: objectOf({ name: TEXT }, ['name']) }, ['clusterManager']),
    status: {
      ...objectOf({
        conditions: CONDITIONS,
        version: objectOf({ kubernetes: TEXT }),
        properties: listOf(objectOf({ name: TEXT, value: TEXT, lastObservedTime: TEXT }, ['name', 'value'])),
      }),
      'x-kubernetes-preserve-unknown-fields': true,
    },
    columns: { Healthy: `.status.conditions[?(@.type=="${HEALTHY}")].status`, Version: '.status.version.kubernetes' },
  },
  {
    resource: CLUSTERPROPERTIES,
    olderVersions: ['v1alpha1'],
    annotations: { 'api-approved.kubernetes.io': 'https://github.com/kubernetes/enhancements/pull/3084' },
    spec: objectOf({ value: { type: 'string', minLength: 1 } }, ['value']),
    status: objectOf({}),
    columns: { Value: '.spec.value' },
  },
];

interface Condition {
  readonly type: string;
  readonly status: string;
  readonly reason: string;
  readonly message: string;
  readonly lastTransitionTime?: string;
}

interface ClusterProfile extends KubeObject {
  readonly spec: object;
  readonly status?: { readonly conditions?: readonly Condition[] };
}

function statusOf(link: LinkedCluster, { status }: ClusterProfile, nowMs: number) {
  const health = link.isConnected()
    ? { status: 'True', reason: 'Connected', message: 'a peer of the cluster answers' }
    : link.isUnlinked
      ? { status: 'Unknown', reason: 'Unlinked', message: 'the cluster has removed the link' }
      : { status: 'Unknown', reason: 'Silent', message: 'no peer of the cluster answers' };
  return {
    conditions: withCondition<Condition>(status?.conditions, { type: HEALTHY, ...health }, nowMs),
    version: { kubernetes: link.description.version },
    properties: [{ name: CLUSTER_ID, value: link.clusterId }],
  };
}

export function keepInventory(deps: ControllerDeps & { readonly client: Client }, links: LinkManager): Service {
  const { client, clock } = deps;
  let hasProperty = false;
  const createProfile = (name: string) => {
    const labels = { [LINK_LABEL]: 'true', 'x-k8s.io/cluster-manager': 'skein' };
    return client.create(CLUSTERPROFILES, {
      metadata: { name, namespace: LINK_NAMESPACE, labels },
      spec: { displayName: name, clusterManager: { name: 'skein' } },
    });
  };
  const controller = new Controller(deps, {
    name: 'link-inventory',
    waitFor: [],
    async reconcile() {
      await install(client, DEFINITIONS.map(manifestOf));
      if (!hasProperty) {
        const property = { metadata: { name: CLUSTER_ID }, spec: { value: links.clusterId } };
        await client.create(CLUSTERPROPERTIES, property).catch((error: unknown) => {
          if (!isAlreadyExists(error)) throw error;
        });
        hasProperty = true;
      }
      const selection = { namespace: LINK_NAMESPACE, labelSelector: LINK_LABEL };
      const { items } = await client.list(CLUSTERPROFILES, selection);
      const clusters = links.list().filter(({ kind }) => kind === 'cluster');
      for (const { name } of items.map(({ metadata }) => metadata)) {
        if (!clusters.some((link) => link.name === name)) await client.delete(CLUSTERPROFILES, LINK_NAMESPACE, name);
      }
      for (const link of clusters) {
        const profile = items.find(({ metadata }) => metadata.name === link.name) ?? (await createProfile(link.name));
        const status = statusOf(link, profile, clock.nowMs());
        if (!sameJson(status, profile.status)) await client.updateStatus(CLUSTERPROFILES, { ...profile, status });
      }
      return { requeueAfterMs: RESYNC_MS };
    },
  });
  return whileFollowing(links, controller, () => controller.queue.add('inventory'));
}
