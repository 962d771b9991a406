/** Installs the CustomResourceDefinitions of standard multi-cluster kinds. One that is already there, from whatever source, is left alone. */
import { isAlreadyExists, isNotFound } from '../api/errors.js';
import type { KubeObject } from '../api/object.js';
import { CUSTOMRESOURCEDEFINITIONS, type ResourceRef } from '../api/resource.js';
import type { Client } from '../client/client.js';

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

function manifestOf(definition: Definition): KubeObject {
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

export async function install(client: Client, definitions: readonly Definition[]): Promise<void> {
  for (const manifest of definitions.map(manifestOf)) {
    try {
      await client.get(CUSTOMRESOURCEDEFINITIONS, '', manifest.metadata.name ?? '');
    } catch (error) {
      if (!isNotFound(error)) throw error;
      await client.create(CUSTOMRESOURCEDEFINITIONS, manifest).catch((failure: unknown) => {
        if (!isAlreadyExists(failure)) throw failure;
      });
    }
  }
}
