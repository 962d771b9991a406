/**
 * Keeps services with their data. Services that are connected by volumes or paths of a machine, directly or through
 * others, form a group.
 *
 * Every pod of a group lists all of the group's claims, also those that it does not mount. The scheduler then puts the
 * first pod where all volumes are or can be made, and the others beside it, also after a failover. Pod affinity would
 * not do: it knows nothing of the others' volumes, and pods that cannot finish on a lost machine would hold the group
 * there. A group with paths of a machine is tied to that machine.
 */
import { savedAround } from '../../api/backups/host-paths.js';
import { compileRequirement } from '../../api/selectors/node.js';
import type { Node, Pod } from '../../api/types/core-v1.js';
import { child, entriesOf, itemsOf, textAt } from '../read/tree.js';
import { pathBelow } from './attach.js';
import { HOSTNAME } from './constraints.js';
import type { Context, Draft } from './draft.js';
import { objectName, SERVICE_LABEL } from './names.js';
import type { Home, Machines } from './options.js';

interface Group {
  readonly drafts: readonly Draft[];
  readonly claims: readonly string[];
  readonly paths: readonly string[];
}

const ADVICE = 'choose one with the constraint node.hostname == NAME';

const distinct = (items: readonly string[]) => [...new Set(items)].sort();
/** Whether a path of one list equals or contains a path of the other. */
export const overlap = (some: readonly string[], others: readonly string[]) =>
  some.some((a) => others.some((b) => a === b || (pathBelow(a, b) ?? pathBelow(b, a)) !== undefined));

/** A backup service in a profile will need its volumes on one machine too. */
function linksOfProfiles({ project, claims }: Context): Group[] {
  return Array.from(project.disabled.values(), (service) => {
    const names = itemsOf(child(service, 'volumes'), 'volumes')
      .filter((mount) => textAt(mount, 'type') === 'volume')
      .map((mount) => textAt(mount, 'source'))
      .map((key) => objectName(textAt(child(child(project.model, 'volumes'), key), 'name') || key));
    return { drafts: [], claims: names.filter((name) => claims.keepsTogether(name)), paths: [] };
  });
}

function groupsOf(drafts: readonly Draft[], context: Context): Group[] {
  const singles = drafts.map((draft) => ({
    drafts: [draft],
    claims: (draft.pod.volumes ?? [])
      .flatMap(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName ?? [])
      .filter((name) => context.claims.keepsTogether(name)),
    paths: [...draft.hostPaths.keys()],
  }));
  let groups: Group[] = [];
  for (const single of [...singles, ...linksOfProfiles(context)]) {
    const own = new Set(single.claims);
    const linked = groups.filter(
      ({ claims, paths }) => claims.some((one) => own.has(one)) || overlap(paths, single.paths),
    );
    const parts = [...linked, single];
    groups = groups.filter((group) => !linked.includes(group));
    groups.push({
      drafts: parts.flatMap((part) => part.drafts),
      claims: distinct(parts.flatMap((part) => part.claims)),
      paths: distinct(parts.flatMap((part) => part.paths)),
    });
  }
  return groups;
}

function shareClaims({ drafts, claims }: Group, context: Context): void {
  const fixed = claims.flatMap((name) => {
    const place = context.claims.placeOf(name);
    return place?.isFixed ? [{ name, node: place.node }] : [];
  });
  if (distinct(fixed.map(({ node }) => node)).length > 1) {
    const [last] = drafts.slice(-1);
    const places = fixed.map(({ name, node }) => `${name} on ${node}`).join(', ');
    // What only a profile connects can run apart.
    if (
      last &&
      drafts.some(
        ({ pod }) => distinct(fixed.filter(({ name }) => lists(pod, name)).map(({ node }) => node)).length > 1,
      )
    )
      throw last.service.error(`these local volumes are needed on one machine, but cannot move: ${places}`);
    return;
  }
  for (const { pod } of drafts) {
    for (const claimName of claims.filter((name) => !lists(pod, name)))
      (pod.volumes ??= []).push({ name: objectName(claimName), persistentVolumeClaim: { claimName } });
  }
}

const lists = ({ volumes = [] }: Draft['pod'], claim: string) =>
  volumes.some(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName === claim);

function fits({ constraints, pod, devices }: Draft, { metadata: { labels = {} }, status }: Node): boolean {
  return (
    constraints.every((one) => compileRequirement(one)(labels)) &&
    Object.entries(pod.nodeSelector ?? {}).every(([key, value]) => labels[key] === value) &&
    [...devices.keys()].every((resource) => Number(status?.allocatable?.[resource]) > 0)
  );
}

const placesOf = (pods: readonly Pod[]) =>
  distinct(pods.filter(({ status }) => status?.phase !== 'Failed').flatMap(({ spec }) => spec?.nodeName ?? []));

const nodesOf = (pods: readonly Pod[], { name }: Draft) =>
  placesOf(pods.filter(({ metadata }) => metadata.labels?.[SERVICE_LABEL] === name));

/** The pods of a global service say nothing about where data is, so they have none. */
function hostPathsOf({ metadata, spec }: Pod, areWritten = false): string[] {
  if (metadata.ownerReferences?.some(({ kind }) => kind === 'DaemonSet')) return [];
  const containers = [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])];
  const written = containers.flatMap(({ volumeMounts = [] }) => volumeMounts).filter(({ readOnly }) => !readOnly);
  return (spec?.volumes ?? [])
    .filter(({ name }) => !areWritten || written.some((mount) => mount.name === name))
    .flatMap(({ hostPath }) => hostPath?.path ?? []);
}

const namedIn = ({ constraints }: Draft) =>
  constraints.find(({ key, operator }) => key === HOSTNAME && operator === 'In')?.values ?? [];

/** The first list that is not empty. */
const firstOf = (...choices: readonly (readonly string[])[]) => choices.find(({ length }) => length > 0) ?? [];

/** The machines of the pods with one of these paths, or else with a path around or inside one. */
const placesWith = (paths: readonly string[], pods: readonly Pod[], areWritten = false) =>
  firstOf(
    placesOf(pods.filter((pod) => hostPathsOf(pod, areWritten).some((path) => paths.includes(path)))),
    placesOf(pods.filter((pod) => overlap(paths, hostPathsOf(pod, areWritten)))),
  );

/** A service that has left the files may be this one under its earlier name. */
function nodesBeforeRenaming(draft: Draft, pods: readonly Pod[]): readonly string[] {
  const { model, disabled } = draft.context.project;
  const names = [...entriesOf(child(model, 'services'), 'services'), ...disabled].map(([key]) => objectName(key));
  const others = pods.filter(({ metadata }) => !names.includes(metadata.labels?.[SERVICE_LABEL] ?? ''));
  const nodes = placesWith([...draft.hostPaths.keys()], others, true);
  if (nodes.length > 1 && namedIn(draft).length === 0)
    throw draft.service.error(`its data may be on ${nodes.join(' or ')}; ${ADVICE}`);
  return nodes;
}

/** The machines that have what the service wrote to its paths. */
function formerNodes(draft: Draft, { pods, homes }: Machines): readonly string[] {
  const paths = [...draft.hostPaths.keys()];
  const writers = pods.filter(({ spec }) =>
    overlap(paths, spec?.volumes?.flatMap(({ hostPath }) => hostPath?.path ?? []) ?? []),
  );
  const home = homes.find((one) => [draft.key, draft.name].includes(one.service) && one.paths.length > 0);
  const known = firstOf(nodesOf(writers, draft), home?.nodes ?? []);
  return known.length > 0 ? known : nodesBeforeRenaming(draft, pods);
}

function machineOf({ drafts, claims, paths }: Group, machines: Machines, context: Context): readonly string[] {
  const { nodes = [], pods, homes } = machines;
  const places = claims.flatMap((name) => context.claims.placeOf(name) ?? []);
  const bestFirst = (names: readonly string[]) =>
    firstOf(
      nodes.map(({ metadata }) => metadata.name).filter((name) => names.includes(name)),
      names,
    );
  return firstOf(
    drafts.flatMap((draft) => formerNodes(draft, machines)),
    homes.filter((home) => overlap(home.paths, paths)).flatMap((home) => home.nodes),
    placesWith(paths, pods),
    places.filter(({ isFixed }) => isFixed).map(({ node }) => node),
    claims.length > 0 ? bestFirst(drafts.flatMap((draft) => nodesOf(pods, draft))) : [],
    bestFirst(places.map(({ node }) => node)),
    nodes.filter((node) => drafts.every((draft) => fits(draft, node))).map(({ metadata }) => metadata.name),
  ).slice(0, 1);
}

function tie(group: Group, machines: Machines, context: Context): Home[] {
  const named = group.drafts.flatMap(namedIn).slice(0, 1);
  const usual = machineOf(group, machines, context);
  const homes = group.drafts.flatMap((draft) => {
    const { service, key, hostPaths } = draft;
    const former = formerNodes(draft, machines);
    const nodes = firstOf(namedIn(draft), named, former, usual);
    const gone = nodes.find((name) => machines.nodes?.every(({ metadata }) => metadata.name !== name));
    if (gone !== undefined && former.includes(gone))
      throw service.error(
        `its data is on the machine ${gone}, which has left the cluster; to start on another, ${ADVICE}`,
      );
    for (const [path, mount] of hostPaths) {
      const left = former.filter((name) => !nodes.includes(name));
      const claim = savedAround(path, context.options.copy?.paths ?? [])?.claim;
      if (claim) mount.warn(`in this copy, the files of ${path} are in the claim ${claim}`);
      else if (nodes.length === 0) mount.warnOfData(`${path} is a path on whichever machine runs the pod; ${ADVICE}`);
      else if (left.length > 0)
        mount.warnOfData(`the service moves to ${nodes.join(', ')}, and ${path} stays behind on ${left.join(', ')}`);
      else mount.warn(`${path} exists only on ${nodes.join(', ')}: it has no copy, and the service stays there`);
    }
    if (nodes.length === 0) return [];
    if (namedIn(draft).length === 0) draft.constraints.push({ key: HOSTNAME, operator: 'In', values: [...nodes] });
    return [{ service: key, paths: [...hostPaths.keys()], nodes }];
  });
  if (distinct(homes.flatMap(({ nodes }) => nodes)).length > 1) {
    const places = homes.map(({ service, nodes }) => `${service} on ${nodes.join(' and ')}`).join(', ');
    group.drafts[0]?.service.warnOfData(`these should share files, but each machine has its own: ${places}; ${ADVICE}`);
  }
  return homes;
}

const preferredBy = ({ spec }: Pod) =>
  spec?.affinity?.nodeAffinity?.preferredDuringSchedulingIgnoredDuringExecution?.[0]?.preference?.matchExpressions?.[0]
    ?.values ?? [];

/**
 * Only the machine of a pod opens its ports on 127.0.0.1, and passes on the addresses of its clients. So an update
 * leaves a single replica with ports where its users expect it. It may still fail over. One with the host's network
 * starts on the same machine, since it is often a proxy for the others' ports on 127.0.0.1.
 */
function prefer({ drafts }: Group, { nodes = [], pods }: Machines): void {
  const members = drafts.flatMap((draft) => [draft, ...draft.guests]);
  if (!members.some(({ isPublished, pod, run }) => (isPublished || pod.hostNetwork) && run.replicas === 1)) return;
  const own = pods.filter(({ metadata }) => drafts.some(({ name }) => metadata.labels?.[SERVICE_LABEL] === name));
  const hasLoopback = members.some(({ container }) => container.ports);
  const values = firstOf(
    distinct(own.flatMap(preferredBy)),
    hasLoopback ? [] : drafts.flatMap((draft) => nodesOf(pods, draft)),
    nodes.filter((node) => drafts.every((draft) => fits(draft, node))).map(({ metadata }) => metadata.name),
  ).slice(0, 1);
  if (values.length === 0) return;
  const preference = { matchExpressions: [{ key: HOSTNAME, operator: 'In' as const, values }] };
  for (const { pod } of drafts)
    pod.affinity = { nodeAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, preference }] } };
}

/** Returns where the services are that are tied to a machine. */
export function place(drafts: readonly Draft[], context: Context): Home[] {
  const machines = context.options.machines ?? { nodes: undefined, pods: [], homes: [] };
  const movable = drafts.filter(({ run }) => run.mode !== 'global');
  const homes = groupsOf(movable, context).flatMap((group) => {
    shareClaims(group, context);
    if (group.paths.length > 0) return tie(group, machines, context);
    prefer(group, machines);
    return [];
  });
  for (const { pod, constraints } of drafts.filter((one) => one.constraints.length > 0)) {
    const required = { nodeSelectorTerms: [{ matchExpressions: constraints }] };
    pod.affinity = {
      nodeAffinity: { ...pod.affinity?.nodeAffinity, requiredDuringSchedulingIgnoredDuringExecution: required },
    };
  }
  return homes;
}
