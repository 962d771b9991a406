/**
 * Up to 0.5.0 a Compose project was only a label on its objects. This gives each its Project, which changes no pod. Its
 * versions stay in their Secrets. A rewind that a client has left unfinished can be finished only by that client.
 */
import type { KubeObject } from '../api/object.js';
import { interruptedRewindOf } from '../api/previous-release.js';
import {
  CONFIGMAPS,
  CUSTOMRESOURCEDEFINITIONS,
  DAEMONSETS,
  DEPLOYMENTS,
  JOBS,
  NAMESPACES,
  STATEFULSETS,
} from '../api/resource.js';
import type { ResourceRef } from '../api/resource.js';
import { PROJECT_ANNOTATION, PROJECT_LABEL } from '../api/skein/compose-labels.js';
import { PROJECT_DEFINITION, PROJECTS } from '../api/skein/projects.js';
import { dns1123Label } from '../api/names.js';
import type { Change, ObjectPart, Objects } from './migration.js';

const WORKLOADS: readonly ResourceRef[] = [DEPLOYMENTS, STATEFULSETS, DAEMONSETS, JOBS];

const keyOf = ({ metadata }: KubeObject) => `${metadata.namespace}/${metadata.name}`;

function projectsIn(objects: Objects): KubeObject[] {
  const ending = new Set(
    objects(NAMESPACES).flatMap(({ metadata }) => (metadata.deletionTimestamp ? metadata.name : [])),
  );
  const all = WORKLOADS.flatMap((resource) => objects(resource)).flatMap(({ metadata }) => {
    const { namespace = '', labels, annotations } = metadata;
    const name = labels?.[PROJECT_LABEL] ?? '';
    const spec = { name: annotations?.[PROJECT_ANNOTATION] ?? name };
    return dns1123Label(name).length > 0 || ending.has(namespace) ? [] : { metadata: { namespace, name }, spec };
  });
  return [...new Map(all.map((one) => [keyOf(one), one])).values()];
}

function plan(objects: Objects): Change[] {
  const present = new Set(objects(PROJECTS).map(keyOf));
  const missing = projectsIn(objects).filter((one) => !present.has(keyOf(one)));
  const isDefined = objects(CUSTOMRESOURCEDEFINITIONS).some(
    ({ metadata }) => metadata.name === PROJECT_DEFINITION.metadata.name,
  );
  if (missing.length > 0 && !isDefined)
    return [{ verb: 'create', resource: CUSTOMRESOURCEDEFINITIONS, object: PROJECT_DEFINITION }];
  return missing.map((object) => ({ verb: 'create', resource: PROJECTS, object }));
}

function obstacles(objects: Objects): string[] {
  const maps = new Set(objects(CONFIGMAPS).map(keyOf));
  return projectsIn(objects).flatMap(({ metadata: { namespace = '', name = '' } }) => {
    const rewind = interruptedRewindOf(name, namespace);
    return maps.has(`${namespace}/${rewind.name}`) ? rewind.advice : [];
  });
}

export const objects: ObjectPart = {
  reads: [
    ...WORKLOADS.map((resource) => ({ resource, labelSelector: PROJECT_LABEL })),
    { resource: CONFIGMAPS, labelSelector: `!${PROJECT_LABEL}` },
    ...[NAMESPACES, CUSTOMRESOURCEDEFINITIONS, PROJECTS].map((resource) => ({ resource })),
  ],
  plan,
  obstacles,
};
