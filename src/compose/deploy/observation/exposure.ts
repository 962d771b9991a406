/**
 * Reads a project's {@link Exposure} from the cluster. The choices are marks on its Services. `down` leaves a
 * record of choices that differ from those of a new project.
 */
import type { KubeObject } from '../../../api/object.js';
import { isNetworkLabel } from '../../../api/skein/compose-networks.js';
import { annotatedList } from '../../../api/skein/docker-annotations.js';
import { machineAccessOf } from '../../../api/skein/machine-access.js';
import type { ConfigMap } from '../../../api/types/core-v1.js';
import type { Ingress } from '../../../api/types/networking-v1.js';
import { EXPOSURE_ANNOTATION, NEW_PROJECT, type Exposure } from '../../translate/exposure.js';
import { objectName } from '../../translate/names.js';
import type { Translation } from '../../translate/translate.js';
import { aboutExposure, type Warning } from '../../warnings.js';
import type { Operation } from '../plans/plan.js';
import type { ProjectClient } from '../project-client.js';

type Choices = Pick<Exposure, 'isIsolated' | 'translatesRoutes' | 'keptHosts'>;

export interface ExposureFlags {
  readonly isolate?: boolean;
  readonly routes?: 'proxy' | 'ingress';
  readonly shareNetwork?: readonly string[];
}

const recordOf = ({ project, namespace }: ProjectClient): ConfigMap => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name: `${objectName(project)}.exposure`, namespace },
});

const hostsIn = (objects: readonly KubeObject[]): string[] =>
  (objects.filter(({ kind }) => kind === 'Ingress') as Ingress[])
    .flatMap(({ spec }) => spec?.rules ?? [])
    .flatMap(({ host }) => host ?? []);

/** Undefined for a project that is not deployed. */
export function choicesOf(existing: readonly KubeObject[]): Choices | undefined {
  const services = existing.filter(({ kind }) => kind === 'Service');
  if (services.length === 0) return undefined;
  const marks = new Set(services.flatMap(({ metadata }) => annotatedList(metadata, EXPOSURE_ANNOTATION)));
  const keptHosts = marks.has('kept') ? hostsIn(existing) : [];
  return {
    isIsolated: marks.has('isolated'),
    translatesRoutes: marks.has('ingress'),
    keptHosts,
  };
}

async function recordedChoices(client: ProjectClient): Promise<Choices> {
  const { data = {} } = ((await client.find(recordOf(client))) ?? {}) as ConfigMap;
  return {
    isIsolated: data['isolated'] !== 'false',
    translatesRoutes: data['ingress'] === 'true',
    keptHosts: data['hosts']?.split(',').filter(Boolean) ?? [],
  };
}

/** Call this before the project's Services are deleted. */
export async function recordChoices(client: ProjectClient, existing: readonly KubeObject[]): Promise<void> {
  const choices = choicesOf(existing);
  if (!choices) return;
  const { isIsolated, translatesRoutes, keptHosts } = choices;
  const isUsual = isIsolated && !translatesRoutes && keptHosts.length === 0;
  if (isUsual && !(await client.find(recordOf(client)))) return;
  const data = { isolated: String(isIsolated), ingress: String(translatesRoutes), hosts: keptHosts.join() };
  await client.apply({ ...recordOf(client), data } as ConfigMap);
}

export async function readExposure(client: ProjectClient, objects: Promise<readonly KubeObject[]>): Promise<Exposure> {
  const [choices, namespaces, mayJoin] = await Promise.all([
    objects.then((existing) => choicesOf(existing) ?? recordedChoices(client)),
    client.namespaces(),
    client.mayLabelNamespaces(),
  ]);
  const members = new Map<string, Map<string, string>>();
  for (const { metadata } of namespaces) {
    for (const [key, value] of Object.entries(metadata.labels ?? {}))
      if (isNetworkLabel(key))
        members.set(key, (members.get(key) ?? new Map<string, string>()).set(metadata.name, value));
  }
  const access = machineAccessOf(namespaces.find(({ metadata }) => metadata.name === client.namespace)?.metadata);
  return { ...NEW_PROJECT, ...choices, mayJoin, members, access };
}

export const chosenExposure = (
  { isolate, routes, shareNetwork = [] }: ExposureFlags,
  found = NEW_PROJECT,
): Exposure => ({
  ...found,
  isIsolated: isolate ?? found.isIsolated,
  ...(routes && { translatesRoutes: routes === 'ingress', keptHosts: [] }),
  offered: shareNetwork,
});

export function missingLabels({ networks }: Translation): Record<string, string> | undefined {
  const labels = networks.flatMap((one) => (one.missingLabel ? [one.missingLabel] : []));
  return labels.length > 0 ? Object.fromEntries(labels) : undefined;
}

/** Adds the namespace to the project's shared networks. It stays on them until an administrator removes the labels. */
export function joining(translation: Translation): Operation[] {
  const labels = missingLabels(translation);
  return labels ? [{ type: 'label-namespace', labels }] : [];
}

/** A rollback may return to a version from before `--isolate`. */
export const openingWarnings = (before: readonly KubeObject[], after: readonly KubeObject[]): Warning[] =>
  choicesOf(before)?.isIsolated && choicesOf(after)?.isIsolated === false
    ? [aboutExposure('the project is no longer isolated from others; skein up --isolate closes it again')]
    : [];

/** The hosts that an Ingress would serve again in place of a proxy, which may have got a password for them since. */
export function republishedHosts(before: readonly KubeObject[], after: readonly KubeObject[]): string[] {
  const served = hostsIn(before);
  const choices = choicesOf(after);
  const hosts = choices?.translatesRoutes ? hostsIn(after) : (choices?.keptHosts ?? []);
  return [...new Set(hosts)].filter((host) => !served.includes(host));
}
