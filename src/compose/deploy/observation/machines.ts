/**
 * The machines that a project's services may be tied to, and the record of those ties. `down` leaves the record, as it
 * leaves the data.
 */
import { hostname, networkInterfaces } from 'node:os';
import type { Stored } from '../../../api/object.js';
import { isReady } from '../../../api/readiness.js';
import { hasPublicAddress } from '../../../api/skein/node-lans.js';
import type { ConfigMap, Node, Pod, PodSpec } from '../../../api/types/core-v1.js';
import { isRecord } from '../../../base/is-record.js';
import { sameJson } from '../../../base/same-json.js';
import { compareText } from '../../../base/text-order.js';
import { mayHoldData } from '../../translate/binds.js';
import { HOSTNAME } from '../../translate/constraints.js';
import { objectName, parseNote } from '../../translate/names.js';
import type { Home, Machines } from '../../translate/options.js';
import { serviceOf } from '../plans/changes.js';
import type { ProjectClient } from '../project-client.js';

const MAX_HOMES = 400;

const recordOf = ({ project, namespace }: ProjectClient): ConfigMap => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name: `${objectName(project)}.machines`, namespace },
});

const isTexts = (value: unknown) => Array.isArray(value) && value.every((one) => typeof one === 'string');
const isHome = (value: unknown): value is Home =>
  isRecord(value) && typeof value['service'] === 'string' && isTexts(value['paths']) && isTexts(value['nodes']);

const isUsable = (node: Node) =>
  isReady(node) && !node.spec?.unschedulable && !node.spec?.taints?.some(({ effect }) => effect !== 'PreferNoSchedule');

/** Machines at two sites can have the same address, and then the host name decides. */
export function ownNodeIn(nodes: readonly Stored<Node>[], addresses: readonly string[], hostName: string) {
  const has = ({ status }: Node, wanted: readonly string[]) =>
    status?.addresses?.some(({ address }) => wanted.includes(address));
  const candidates = nodes.filter((node) => has(node, addresses));
  return candidates.find((node) => node.metadata.name === hostName || has(node, [hostName])) ?? candidates[0];
}

/**
 * Usable nodes first. Among them this machine, whose paths and ports the file means; then those without a public
 * address; then the oldest.
 */
export function byPreference(nodes: readonly Stored<Node>[], own: Node | undefined): Stored<Node>[] {
  const rankOf = (node: Node) =>
    [!isUsable(node), node !== own, hasPublicAddress(node), node.metadata.creationTimestamp, node.metadata.name].join();
  return nodes.toSorted((a, b) => compareText(rankOf(a), rankOf(b)));
}

export async function readMachines(client: ProjectClient): Promise<Machines> {
  const [nodes, pods, record] = await Promise.all([client.nodes(), client.pods(), client.find(recordOf(client))]);
  const homes = parseNote((record as ConfigMap | undefined)?.data?.['homes']);
  const addresses = Object.values(networkInterfaces()).flatMap((all = []) => all.map(({ address }) => address));
  const node = nodes && ownNodeIn(nodes, addresses, hostname().toLowerCase());
  return {
    nodes: nodes && byPreference(nodes, node),
    own: node && { node, addresses },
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
