/** The kinds of the Multi-Cluster Services API (KEP-1645). */
import { createHash } from 'node:crypto';
import type { KubeObject, NamespacedMeta } from '../../../api/object.js';
import type { ResourceRef } from '../../../api/resource.js';
import { CONDITIONS, listOf, objectOf, TEXT, type Definition } from '../definitions.js';

const ref = <T extends KubeObject>(resource: string, kind: string): ResourceRef<T> => ({
  group: 'multicluster.x-k8s.io',
  version: 'v1beta1',
  resource,
  kind,
  namespaced: true,
});
export const SERVICEEXPORTS = ref<ServiceExport>('serviceexports', 'ServiceExport');
export const SERVICEIMPORTS = ref<ServiceImport>('serviceimports', 'ServiceImport');

export const SERVICE_NAME_LABEL = 'kubernetes.io/service-name';

export interface Condition {
  readonly type: string;
  readonly status: string;
  readonly reason: string;
  readonly message: string;
  readonly observedGeneration?: number;
  readonly lastTransitionTime?: string;
}

export interface Port {
  /** Empty for the only port of a Service. */
  readonly name: string;
  readonly protocol: 'TCP';
  readonly port: number;
  readonly appProtocol?: string;
}

export interface ServiceExport extends KubeObject {
  readonly metadata: NamespacedMeta;
  readonly spec?: { readonly exportedLabels?: unknown; readonly exportedAnnotations?: unknown };
  readonly status?: { readonly conditions?: readonly Condition[] };
}

export interface ServiceImport extends KubeObject {
  readonly metadata: NamespacedMeta;
  readonly spec?: {
    readonly type: 'ClusterSetIP' | 'Headless';
    readonly ports: readonly Partial<Port>[];
    readonly ips?: readonly string[];
    readonly ipFamilies?: readonly string[];
    readonly sessionAffinity?: string;
    readonly sessionAffinityConfig?: { readonly clientIP?: { readonly timeoutSeconds?: number } };
  };
  readonly status?: {
    readonly clusters?: readonly { readonly cluster: string }[];
    readonly conditions?: readonly Condition[];
  };
}

export const digestOf = (...parts: readonly string[]): Buffer => createHash('sha256').update(parts.join('/')).digest();

/** The name of the Service that holds an import's address. */
export const derivedName = (name: string): string => `derived-${digestOf(name).toString('hex', 0, 6)}`;

const INTEGER = { type: 'integer', format: 'int32' };
const TEXTS = { type: 'object', additionalProperties: TEXT };
const condition = (type: string) => `.status.conditions[?(@.type=="${type}")].status`;

export const DEFINITIONS: readonly Definition[] = [
  {
    resource: SERVICEEXPORTS,
    olderVersions: ['v1alpha1'],
    shortNames: ['svcex', 'svcexport'],
    spec: objectOf({ exportedLabels: TEXTS, exportedAnnotations: TEXTS }),
    status: objectOf({ conditions: CONDITIONS }),
    columns: { Valid: condition('Valid'), Ready: condition('Ready'), Conflict: condition('Conflict') },
  },
  {
    resource: SERVICEIMPORTS,
    olderVersions: ['v1alpha1'],
    shortNames: ['svcim', 'svcimport'],
    spec: objectOf(
      {
        type: { type: 'string', enum: ['ClusterSetIP', 'Headless'] },
        ports: listOf(objectOf({ name: TEXT, protocol: TEXT, appProtocol: TEXT, port: INTEGER }, ['port'])),
        ips: { ...listOf(TEXT), maxItems: 2 },
        ipFamilies: { ...listOf(TEXT), maxItems: 2 },
        sessionAffinity: TEXT,
        sessionAffinityConfig: objectOf({ clientIP: objectOf({ timeoutSeconds: INTEGER }) }),
        internalTrafficPolicy: TEXT,
        trafficDistribution: TEXT,
      },
      ['type', 'ports'],
    ),
    status: objectOf({ clusters: listOf(objectOf({ cluster: TEXT }, ['cluster'])), conditions: CONDITIONS }),
    columns: { Type: '.spec.type', IP: '.spec.ips[0]', Ready: condition('Ready') },
  },
];
