/** The networks that a service is on, and which of them it shares with other projects. */
import { MAX_NETWORKS, networkLabel, type JoinedNetwork } from '../../api/skein/compose-networks.js';
import { quote } from '../problems.js';
import { definitionOf, type Context, type Draft } from './draft.js';
import { NETWORK_KINDS } from './exposure.js';
import type { Field } from './field.js';

export interface Network extends JoinedNetwork {
  /** Its key in the file. */
  readonly key: string;
  readonly isExternal: boolean;
  readonly isInternal: boolean;
  /** Whether it is shared, and the namespace has its label or will get it. */
  readonly isGranted: boolean;
}

export interface Membership {
  readonly networks: readonly Network[];
  /** None of them leads outside. */
  readonly isInternal: boolean;
}

/** A network with other namespaces on it, or open to them. */
export interface SharedNetwork {
  readonly name: string;
  /** The label that the namespace is to get, and its value. */
  readonly missingLabel: readonly [string, string] | undefined;
  readonly others: readonly string[];
}

const membersOf = ({ exposure }: Context, name: string) =>
  exposure.members?.get(networkLabel(name)) ?? new Map<string, string>();
const othersOn = (context: Context, name: string) =>
  [...membersOf(context, name)].filter(([namespace]) => namespace !== context.namespace);

export const hasNeighbours = ({ networks }: Membership, context: Context): boolean =>
  networks.some(({ name, isGranted }) => isGranted && othersOn(context, name).length > 0);

function networkOf(context: Context, key: string, definition: Field, aliases: readonly string[]): Network {
  const { exposure, namespace, project } = context;
  definition.get('driver').choice('bridge', 'overlay');
  definition.get('attachable').flag();
  const isExternal = definition.get('external').flag() === true;
  const own = `${project.name}_${key}`;
  const name = definition.get('name').text() || (isExternal ? key : own);
  const members = membersOf(context, name);
  const isWanted = isExternal || exposure.offered.includes(key);
  const isShared = isWanted || definition.get('name').isSet || members.has(namespace);
  const isGranted = isShared && (exposure.mayJoin || members.has(namespace));
  if (isShared && !isGranted && project.commit) {
    definition.warn('it connects to no other project until an administrator repeats skein git add');
  } else if (isWanted && !isGranted) {
    const command = `kubectl label namespace ${namespace} ${networkLabel(name)}=${NETWORK_KINDS.other}`;
    definition.warn(
      `it connects to no other project; ask an administrator to run ${command}, and the same for the namespace of the project that makes it, then run up again`,
    );
  } else if (isExternal && project.commit && othersOn(context, name).length === 0) {
    definition.warn(
      `no other project is known to be on ${quote(name)}; the project that makes it must give it that name`,
    );
  } else if (isExternal && exposure.mayJoin && exposure.members && othersOn(context, name).length === 0) {
    definition.warn(
      `no other project is on ${quote(name)} yet; a project shares a network that has no name with --share-network`,
    );
  }
  const isDeclared = definition.get('internal').flag() === true;
  const isInternal =
    isDeclared || (isExternal && exposure.isIsolated && [...members.values()].includes(NETWORK_KINDS.internal));
  return { key, name, aliases, isExternal, isInternal, isShared, isGranted };
}

/** Docker's default bridge connects the containers of all projects that ask for it, and no others. */
function defaultBridge(context: Context): Network {
  const name = 'bridge';
  const isGranted = context.exposure.mayJoin || membersOf(context, name).has(context.namespace);
  return { key: '', name, aliases: [], isExternal: true, isInternal: false, isShared: true, isGranted };
}

export function membershipOf(draft: Draft): Membership {
  const { service, context, pod, host } = draft;
  if (host) return { networks: [], isInternal: false };
  const mode = service.get('network_mode').choice('bridge', 'host', 'none');
  const named = service.get('networks').entries();
  if (mode && named.length > 0) throw service.get('networks').error('it cannot be combined with network_mode');
  if (named.length > MAX_NETWORKS) service.get('networks').warn(`with more than ${MAX_NETWORKS}, none is shared`);
  if (mode === 'host') Object.assign(pod, { hostNetwork: true, dnsPolicy: 'ClusterFirstWithHostNet' });
  if (mode === 'host' || mode === 'none') return { networks: [], isInternal: mode === 'none' };
  const join = (key: string, use?: Field) => {
    const definition =
      key === 'default' || !use ? context.root.get('networks').get(key) : definitionOf(context, 'networks', key, use);
    return networkOf(context, key, definition, use?.get('aliases').texts() ?? []);
  };
  const networks =
    named.length > 0
      ? named.map(([key, use]) => join(key, use))
      : [mode === 'bridge' && context.exposure.isIsolated ? defaultBridge(context) : join('default')];
  const shared = networks.filter(({ isShared }) => isShared);
  for (const { name } of shared) draft.podLabels[networkLabel(name)] = NETWORK_KINDS.other;
  const isInternal = networks.every((one) => one.isInternal);
  for (const { key } of isInternal ? networks : [])
    context.root
      .get('networks')
      .get(key)
      .get('internal')
      .warn("a service with no other network cannot reach the machine's own ports");
  return { networks, isInternal };
}

export function sharedNetworksOf(members: readonly Membership[], context: Context): SharedNetwork[] {
  const all = members.flatMap(({ networks }) => networks);
  const unknown = context.exposure.offered.find((key) => !all.some((one) => one.key === key));
  if (unknown !== undefined) throw context.root.get('networks').error(`no service is on ${quote(unknown)}`);
  const granted = new Map(all.filter(({ isGranted }) => isGranted).map((one) => [one.name, one]));
  return Array.from(granted.values(), ({ name, isExternal, isInternal }) => {
    const present = membersOf(context, name).get(context.namespace);
    const kind = isExternal ? (present ?? NETWORK_KINDS.other) : NETWORK_KINDS[isInternal ? 'internal' : 'other'];
    const missingLabel =
      context.exposure.mayJoin && kind !== present ? ([networkLabel(name), kind] as const) : undefined;
    return { name, missingLabel, others: othersOn(context, name).map(([one]) => one) };
  });
}
