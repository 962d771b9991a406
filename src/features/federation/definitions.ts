/**
 * Installs the CustomResourceDefinitions of federation, and updates those of a lower revision. One that somebody else
 * has installed or changed is left alone, and so is one of a higher revision: during an upgrade, two releases hold the
 * `controllers` role in turn.
 */
import { CONTENT_HASH, contentHash } from '../../api/skein/definition-content.js';
import { isAlreadyExists, isNotFound } from '../../api/errors.js';
import type { KubeObject } from '../../api/object.js';
import { CUSTOMRESOURCEDEFINITIONS, type ResourceRef } from '../../api/resource.js';
import type { CustomResourceDefinition } from '../../api/types/apiextensions-v1.js';
import type { Client } from '../../client/client.js';

/** Raise it with every change to one of the definitions. */
export const REVISION = 2;
export const REVISION_KEY = 'federation.skein.dev/revision';

export interface Definition {
  readonly resource: ResourceRef;
  /** Served besides the resource's own, with the same schema. */
  readonly olderVersions?: readonly string[];
  readonly shortNames?: readonly string[];
  readonly annotations?: Readonly<Record<string, string>>;
  readonly spec: object;
  readonly status: object;
  /** Column name and JSONPath. */
  readonly columns: Readonly<Record<string, string>>;
}

export const TEXT = { type: 'string' };
export const objectOf = (properties: object, required?: readonly string[]) => ({
  type: 'object',
  properties,
  required,
});
export const listOf = (items: object) => ({ type: 'array', items });
export const CONDITIONS = {
  ...listOf(
    objectOf(
      {
        type: TEXT,
        status: { type: 'string', enum: ['True', 'False', 'Unknown'] },
        reason: TEXT,
        message: TEXT,
        observedGeneration: { type: 'integer', format: 'int64' },
        lastTransitionTime: { type: 'string', format: 'date-time' },
      },
      ['type', 'status'],
    ),
  ),
  'x-kubernetes-list-type': 'map',
  'x-kubernetes-list-map-keys': ['type'],
};

export function manifestOf(definition: Definition): KubeObject {
  const { resource, olderVersions = [], shortNames, annotations, spec, status, columns } = definition;
  const { group, kind, version } = resource;
  const manifest = {
    metadata: { name: `${resource.resource}.${group}`, annotations },
    spec: {
      group,
      scope: resource.namespaced ? 'Namespaced' : 'Cluster',
      names: { kind, plural: resource.resource, singular: kind.toLowerCase(), shortNames },
      versions: [version, ...olderVersions].map((name) => ({
        name,
        served: true,
        storage: name === version,
        subresources: { status: {} },
        schema: { openAPIV3Schema: objectOf({ spec, status }) },
        additionalPrinterColumns: [
          ...Object.entries(columns).map(([title, jsonPath]) => ({ name: title, type: 'string', jsonPath })),
          { name: 'Age', type: 'date', jsonPath: '.metadata.creationTimestamp' },
        ],
      })),
    },
  };
  // Drops the fields that are undefined.
  return JSON.parse(JSON.stringify(manifest)) as KubeObject;
}

function isOutdated({ metadata: { annotations }, spec }: CustomResourceDefinition, revision: number): boolean {
  return Number(annotations?.[REVISION_KEY]) < revision && annotations?.[CONTENT_HASH] === contentHash(spec.versions);
}

export async function install(client: Client, manifests: readonly KubeObject[], revision = REVISION): Promise<void> {
  for (const manifest of manifests as readonly CustomResourceDefinition[]) {
    const { metadata, spec } = manifest;
    const annotations = {
      ...metadata.annotations,
      [REVISION_KEY]: String(revision),
      [CONTENT_HASH]: contentHash(spec.versions),
    };
    const present = await client.get(CUSTOMRESOURCEDEFINITIONS, '', metadata.name ?? '').catch((error: unknown) => {
      if (!isNotFound(error)) throw error;
    });
    if (!present) {
      await client
        .create(CUSTOMRESOURCEDEFINITIONS, { ...manifest, metadata: { ...metadata, annotations } })
        .catch((error: unknown) => {
          if (!isAlreadyExists(error)) throw error;
        });
    } else if (isOutdated(present, revision)) {
      const merged = { ...present.metadata, annotations: { ...present.metadata.annotations, ...annotations } };
      await client.update(CUSTOMRESOURCEDEFINITIONS, { ...present, metadata: merged, spec });
    }
  }
}
