/** Where the page shows what. */
import type { Subject } from '../api/problems/problem.js';
import { hrefTo } from './router.js';

const WORKLOADS = ['Deployment', 'StatefulSet', 'DaemonSet', 'Job', 'CronJob'];

/** Of kinds that have a view of their own, or the group, version and resource of which are known. */
const OTHERS: Readonly<Record<string, readonly [group: string, version: string, resource: string]>> = {
  ConfigMap: ['', 'v1', 'configmaps'],
  Secret: ['', 'v1', 'secrets'],
  ReplicaSet: ['apps', 'v1', 'replicasets'],
  ReplicationController: ['', 'v1', 'replicationcontrollers'],
  BackupSchedule: ['backup.skein.dev', 'v1', 'backupschedules'],
  Ingress: ['networking.k8s.io', 'v1', 'ingresses'],
};

export function placeOf({ kind, namespace, name }: Subject): string | undefined {
  if (WORKLOADS.includes(kind)) return hrefTo('workloads', kind, namespace, name);
  if (kind === 'Pod') return hrefTo('pods', namespace, name);
  if (kind === 'Node') return hrefTo('nodes', name);
  if (kind === 'Service') return hrefTo('services', namespace, name);
  if (kind === 'PersistentVolumeClaim') return hrefTo('volumes', namespace, name);
  if (kind === 'Cluster' || kind === 'Witness') return hrefTo('cluster');
  const other = OTHERS[kind];
  return other && objectHref(...other, namespace, name);
}

/** A part of an address cannot be empty. */
export const NONE = '-';

export const objectHref = (group: string, version: string, resource: string, namespace: string, name: string): string =>
  hrefTo('objects', group || NONE, version, resource, namespace || NONE, name);
