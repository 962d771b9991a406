/** The applications of the data histories. Their names are fixed, so that users reuse them and apply them twice. */
import type { KubeObject } from '../../../src/api/object.js';
import { patientTolerations } from '../../../src/api/placement/lost-nodes.js';
import {
  DEPLOYMENTS,
  JOBS,
  PERSISTENTVOLUMECLAIMS,
  PODS,
  STATEFULSETS,
  type ResourceRef,
} from '../../../src/api/resource.js';

export const APPS = ['plain', 'stateful', 'owning', 'ephemeral', 'cache', 'job'] as const;
export type App = (typeof APPS)[number];
export type Manifest = readonly (readonly [ResourceRef, KubeObject])[];

export const CLAIM_SPEC = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };
/** A pod on an unreachable node delays the deletion of its namespace by its grace period. */
const QUICK = { terminationGracePeriodSeconds: 1 };
/** A Job's pod with these is evicted as soon as any other, so that short faults reach it. */
export const IMPATIENT = { tolerations: patientTolerations().map((one) => ({ ...one, tolerationSeconds: 5 })) };
export const EPHEMERAL = [{ name: 'data', ephemeral: { volumeClaimTemplate: { spec: CLAIM_SPEC } } }];
export const WRITER = { name: 'c', image: 'app:1', volumeMounts: [{ name: 'data', mountPath: '/data' }] };

/** @param jobSeconds how long the pod of the Job runs. */
export function manifestOf(app: App, namespace: string, jobSeconds = 600, writer: object = WRITER): Manifest {
  const selected = (app: string, spec: object) => ({
    selector: { matchLabels: { app } },
    template: { metadata: { labels: { app } }, spec: { ...QUICK, containers: [writer], ...spec } },
  });
  const object = (apiVersion: string, kind: string, name: string, spec: object) =>
    ({ apiVersion, kind, metadata: { name, namespace }, spec }) as KubeObject;
  const volumeClaimTemplates = [{ metadata: { name: 'data' }, spec: CLAIM_SPEC }];
  switch (app) {
    case 'plain': {
      const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'files' } }];
      const spec = { replicas: 1, strategy: { type: 'Recreate' }, ...selected('files', { volumes }) };
      return [
        [PERSISTENTVOLUMECLAIMS, object('v1', 'PersistentVolumeClaim', 'files', CLAIM_SPEC)],
        [DEPLOYMENTS, object('apps/v1', 'Deployment', 'files', spec)],
      ];
    }
    case 'stateful': {
      const spec = { replicas: 1, serviceName: 'db', volumeClaimTemplates, ...selected('db', {}) };
      return [[STATEFULSETS, object('apps/v1', 'StatefulSet', 'db', spec)]];
    }
    case 'owning': {
      const owns = { persistentVolumeClaimRetentionPolicy: { whenDeleted: 'Delete' } };
      const spec = { replicas: 1, serviceName: 'queue', volumeClaimTemplates, ...owns, ...selected('queue', {}) };
      return [[STATEFULSETS, object('apps/v1', 'StatefulSet', 'queue', spec)]];
    }
    case 'cache':
      return [
        [
          DEPLOYMENTS,
          object('apps/v1', 'Deployment', 'cache', { replicas: 1, ...selected('cache', { volumes: EPHEMERAL }) }),
        ],
      ];
    case 'ephemeral': {
      return [[PODS, object('v1', 'Pod', 'scratch', { ...QUICK, containers: [WRITER], volumes: EPHEMERAL })]];
    }
    case 'job': {
      const containers = [{ name: 'c', image: 'app:1', command: ['sleep', String(jobSeconds)] }];
      const spec = {
        backoffLimit: 0,
        template: { spec: { ...QUICK, ...IMPATIENT, restartPolicy: 'Never', containers } },
      };
      return [[JOBS, object('batch/v1', 'Job', 'batch', spec)]];
    }
  }
}
