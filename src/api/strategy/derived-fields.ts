/**
 * Fields that the strategies of single kinds set or drop on every write. All functions change the new object in place.
 */
import { rfc3339 } from '../../base/clock.js';
import { TEMPLATE_GENERATION } from '../defaults/workloads.js';
import { parseInt64 } from '../int64.js';
import type { KubeObject } from '../object.js';
import type { ResourceInfo } from '../schema/registry.js';
import type { CustomResourceDefinition } from '../types/apiextensions-v1.js';
import type { DaemonSet } from '../types/apps-v1.js';
import type { Node, PersistentVolume, Pod, ServiceAccount } from '../types/core-v1.js';
import type { EndpointSlice } from '../types/discovery-v1.js';
import { semanticEqual } from './equality.js';

/** Counts the changes of the template. */
function countTemplates(set: DaemonSet, old: DaemonSet | undefined): void {
  const before = parseInt64((old ?? set).metadata.annotations?.[TEMPLATE_GENERATION]) ?? 0n;
  const counts = old === undefined ? before < 1n : !semanticEqual(set.spec?.template, old.spec?.template);
  const count = counts ? (before < 0n ? 0n : before) + 1n : before;
  set.metadata.annotations = { ...set.metadata.annotations, [TEMPLATE_GENERATION]: String(count) };
}

function datePhase(volume: PersistentVolume, old: PersistentVolume | undefined, nowMs: number): void {
  const { status } = volume;
  if (status === undefined || status === old?.status) return;
  const before = old?.status?.lastPhaseTransitionTime;
  if (old !== undefined && status.phase === old.status?.phase) {
    if (before !== undefined) status.lastPhaseTransitionTime ??= before;
  } else if ((status.lastPhaseTransitionTime ?? before) === before) status.lastPhaseTransitionTime = rfc3339(nowMs);
}

/**
 * Runs after the strategy has decided which parts of the request count. Parts that it took from `old` are left alone.
 */
export function deriveFields(info: ResourceInfo, object: KubeObject, old: KubeObject | undefined, nowMs: number): void {
  if (info.custom) return;
  switch (info.kind) {
    case 'Pod':
      // This sets the time of the condition for scheduling gates.
      if (old === undefined)
        for (const one of (object as Pod).status?.conditions ?? []) one.lastTransitionTime ??= rfc3339(nowMs);
      return;
    case 'DaemonSet':
      countTemplates(object as DaemonSet, old as DaemonSet | undefined);
      return;
    case 'PersistentVolume':
      datePhase(object as PersistentVolume, old as PersistentVolume | undefined, nowMs);
      return;
    case 'ServiceAccount': {
      const account = object as ServiceAccount;
      if (account.secrets) account.secrets = account.secrets.map(({ name }) => (name === undefined ? {} : { name }));
      return;
    }
    case 'EndpointSlice':
      for (const endpoint of (object as EndpointSlice).endpoints ?? []) {
        if (endpoint.deprecatedTopology) delete endpoint.deprecatedTopology;
      }
      return;
    case 'CustomResourceDefinition': {
      const { spec, status } = object as unknown as CustomResourceDefinition;
      const stored = spec.versions.find(({ storage }) => storage);
      if (stored === undefined) return;
      if (old === undefined) object.status = { storedVersions: [stored.name] };
      else if (!status?.storedVersions?.length) object.status = { ...status, storedVersions: [stored.name] };
      return;
    }
    case 'Node': {
      // Left over from dynamic kubelet configuration: only a node that has the field keeps it.
      const { status } = object as Node;
      if (status?.config && !(old as Node | undefined)?.status?.config) delete status.config;
      return;
    }
    default:
  }
}
