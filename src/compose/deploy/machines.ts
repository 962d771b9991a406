/**
 * The machines that a project's services may be tied to, and the record of those ties. `down` leaves the record, as it
 * leaves the data.
 */
import { networkInterfaces } from 'node:os';
import type { Stored } from '../../api/object.js';
import { isReady } from '../../api/readiness.js';
import type { ConfigMap, Node, Pod, PodSpec } from '../../api/types/core-v1.js';
import { isRecord } from '../../base/is-record.js';
import { sameJson } from '../../base/same-json.js';
import { compareText } from '../../base/text-order.js';
import { mayHoldData } from '../translate/binds.js';
import { HOSTNAME } from '../translate/constraints.js';
import { objectName, parseNote } from '../translate/names.js';
import type { Home, Machines } from '../translate/options.js';
import { serviceOf } from './changes.js';
import type { ProjectClient } from './project-client.js';

const MAX_HOMES = 400;

const recordOf = ({ project, namespace }: ProjectClient): ConfigMap => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name: `${objectName(project)}.machines`, namespace },
});

const isTexts = (value: unknown) => Array.isArray(value) && value.every((one) => typeof one === 'string');
const isHome = (value: unknown): value is Home =>
  isRecord(value) && typeof value['service'] === 'string' && isTexts(value['paths']) && isTexts(value['nodes']);

/** Usable nodes first. Among them this machine, whose paths and ports the file means; then the oldest. */
export function byPreference(nodes: readonly Stored<Node>[], ownAddresses: readonly string[]): Stored<Node>[] {
  const rankOf = (node: Node) => {
    const isTainted = node.spec?.taints?.some(({ effect }) => effect !== 'PreferNoSchedule');
    const isUsable = isReady(node) && !node.spec?.unschedulable && !isTainted;
    const isOwn = node.status?.addresses?.some(({ address }) => ownAddresses.includes(address));
    return `${isUsable ? 0 : 1} ${isOwn ? 0 : 1} ${node.metadata.creationTimestamp} ${node.metadata.name}`;
  };
  return nodes.toSorted((a, b) => compareText(rankOf(a), rankOf(b)));
}

export async function readMachines(client: ProjectClient): Promise<Machines> {
  const [nodes, pods, record] = await Promise.all([client.nodes(), client.pods(), client.find(recordOf(client))]);
  const homes = parseNote((record as ConfigMap | undefined)?.data?.['homes']);
  const own = Object.values(networkInterfaces()).flatMap((all = []) => all.map(({ address }) => address));
  return {
    nodes: nodes && byPreference(nodes, own),
    pods,
    homes: Array.isArray(homes) ? homes.filter(isHome) : [],
    record,
  };
}

const writeHomes = (client: ProjectClient, homes: readonly Home[]) =>
  client.apply({ ...recordOf(client), data: { homes: JSON.stringify(homes) } } as ConfigMap);

/** The paths of a machine that a pod may have written to. */
export const dataPathsOf = (spec: PodSpec | undefined): string[] =>
  (spec?.volumes ?? []).flatMap(({ hostPath }) => hostPath?.path ?? []).filter(mayHoldData);

/** The machines that a pod's placement names; empty if it names none. */
export const tiedNodesOf = (spec: PodSpec | undefined): readonly string[] =>
  spec?.affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution?.nodeSelectorTerms[0]?.matchExpressions?.find(
    ({ key, operator }) => key === HOSTNAME && operator === 'In',
  )?.values ?? [];

/** Where the services with host paths are now. The pods of a global service are everywhere, and have no home. */
export function homesOf(pods: readonly Pod[]): Home[] {
  const homes = new Map<string, Home>();
  const joined = (some: readonly string[] = [], others: readonly string[]) => [...new Set([...some, ...others])].sort();
  for (const pod of pods) {
    const [service, paths, node] = [serviceOf(pod), dataPathsOf(pod.spec), pod.spec?.nodeName];
    const isGlobal = pod.metadata.ownerReferences?.some(({ kind }) => kind === 'DaemonSet');
    if (!service || !node || paths.length === 0 || isGlobal || pod.status?.phase === 'Failed') continue;
    const known = homes.get(service);
    homes.set(service, { service, paths: joined(known?.paths, paths), nodes: joined(known?.nodes, [node]) });
  }
  return [...homes.values()];
}

function superseding(newer: readonly Home[], older: readonly Home[]): Home[] {
  const isSuperseded = ({ service, paths }: Home) =>
    newer.some(
      (one) => objectName(one.service) === objectName(service) && (one.paths.length > 0 || paths.length === 0),
    );
  return [...newer, ...older.filter((home) => !isSuperseded(home))];
}

/**
 * Records the `planned` homes, and those of the other services' pods. Services that are gone stay in the record: their
 * paths may come back under another name.
 */
export async function recordHomes(client: ProjectClient, machines: Machines, planned: readonly Home[]): Promise<void> {
  const homes = superseding(planned, superseding(homesOf(machines.pods), machines.homes)).slice(0, MAX_HOMES);
  if (!sameJson(homes, machines.homes)) await writeHomes(client, homes);
}

/** A rollback calls this to return the services to the machines that have their data. */
export async function restoreHomes(client: ProjectClient, homes: readonly Home[]): Promise<void> {
  if (await client.find(recordOf(client))) await writeHomes(client, homes);
}
