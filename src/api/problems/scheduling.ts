/**
 * Why a pod cannot be scheduled. Pure.
 *
 * Its claims are looked up. For the nodes' refusals, Kubernetes has no field but the tally in the condition's message:
 * `0/3 nodes are available: 1 Insufficient cpu, 2 node(s) were unschedulable.` That is decoded against a fixed list of
 * reasons, from a bounded prefix. A message of another form may quote users' text, and is not interpreted.
 */
import { namedMachines } from '../placement/named-machines.js';
import { claimNamesOf } from '../storage/claims.js';
import type { PersistentVolumeClaim, Pod } from '../types/core-v1.js';
import { isOfProject, type Problem } from './problem.js';
import { oneLine, someLabels, someOf } from './text.js';

type Explanation = Pick<Problem, 'cause' | 'remedy'>;

/** The claims of all namespaces, by `namespace/name`. */
export type Claims = ReadonlyMap<string, PersistentVolumeClaim>;

const MAX_TALLY_LENGTH = 2_000;
const MAX_REASONS = 5;

function requested({ spec }: Pod, resource: string): string {
  const requests = (spec?.containers ?? []).flatMap(({ resources: { requests: all = {} } = {} }) =>
    Object.hasOwn(all, resource) ? [all[resource]] : [],
  );
  return requests.length === 0 ? '' : `; it asks for ${oneLine(requests.join(' + '), 60)}`;
}

const AFFINITY = "node(s) didn't match Pod's node affinity/selector";
const ANTI_AFFINITY = 'Add a machine, or prefer the anti-affinity instead of requiring it.';
const CHECK_CLAIM = 'Check the claim: its StorageClass may not exist, or may be out of space.';

/** `rest` follows the prefix: the name of a resource, or a taint. */
const REASONS: readonly (readonly [
  prefix: string,
  cause: string | ((rest: string, pod: Pod) => string),
  remedy: string,
])[] = [
  [
    'Insufficient ',
    (resource, pod) => `not enough ${resource} is free${requested(pod, resource)}`,
    'Lower its resource requests, free capacity on a node, or add a machine.',
  ],
  ['Too many pods', 'the limit of pods is reached', 'Add a machine.'],
  ['node(s) lack nftables', 'they cannot enforce its NetworkPolicy', 'Install nftables there.'],
  ['node(s) were unschedulable', 'they are cordoned', 'Uncordon a node.'],
  ['node(s) had untolerated taint {node.kubernetes.io/unreachable:', 'they do not answer', 'Bring the node back.'],
  ['node(s) had untolerated taint {node.kubernetes.io/not-ready:', 'they are not ready', 'Bring the node back.'],
  [
    'node(s) had untolerated taint {',
    (taint) => `they have the taint ${taint.split(':')[0]}, which it does not tolerate`,
    'Remove the taint, or give the pod a toleration.',
  ],
  [
    AFFINITY,
    (_, { spec }) =>
      `their labels do not match its node selector (${someLabels(spec?.nodeSelector) || 'node affinity'})`,
    'Label a node, or change the node selector.',
  ],
  ["node(s) didn't match the requested node name", 'it names another one', 'Correct its node name.'],
  [
    "node(s) didn't have free ports",
    'its host port is in use',
    'Use a Service instead of a host port, or no more replicas than nodes.',
  ],
  ["node(s) didn't match pod anti-affinity", 'they violate its pod anti-affinity', ANTI_AFFINITY],
  ["node(s) didn't satisfy existing pods anti-affinity", "it violates other pods' anti-affinity", ANTI_AFFINITY],
  [
    "node(s) didn't match pod affinity",
    'they do not satisfy its pod affinity',
    'Start those first, or prefer the affinity instead of requiring it.',
  ],
  [
    "node(s) didn't match pod topology spread",
    'they violate its topology spread constraints',
    'Bring back the missing nodes, or allow more skew.',
  ],
  [
    'node(s) had volume node affinity conflict',
    'its volume is on another machine',
    'Bring that machine back. If it was removed, restore the claim from a backup, or delete it.',
  ],
  ["node(s) didn't find available persistent volumes", 'its PersistentVolumeClaim is not bound', CHECK_CLAIM],
  ['node(s) did not have enough free storage', 'there is no room for its volume', 'Claim less, or add disk space.'],
];

const PLACEMENT = 'Change its `deploy.placement`, or add a machine that matches it.';
const SPREAD = ['they have as many of its replicas as they may', 'Add a machine, or run fewer replicas.'] as const;

/** Other words for a service of a Compose project, by the prefix of the reason. */
const IN_PROJECT = new Map<string, readonly [cause: string | undefined, remedy: string]>([
  ['Insufficient ', [undefined, 'Lower its `deploy.resources`, stop something else, or add a machine.']],
  [
    'node(s) had untolerated taint {',
    ['they take no new containers now', 'See the problems of the machines, or add one.'],
  ],
  [AFFINITY, ['its `deploy.placement` or `platform` does not match', PLACEMENT]],
  ["node(s) didn't have free ports", ['its port is in use', 'Publish another port, or run fewer replicas.']],
  ["node(s) didn't match pod anti-affinity", SPREAD],
  ["node(s) didn't satisfy existing pods anti-affinity", SPREAD],
  ["node(s) didn't match pod topology spread", SPREAD],
  [
    "node(s) didn't match pod affinity",
    ['the services that share its volumes do not run', 'Fix the problems of those services.'],
  ],
  ["node(s) didn't find available persistent volumes", ['its volume is not there', 'See the problem of its volume.']],
  ['node(s) did not have enough free storage', [undefined, 'Give the volume a smaller `size`, or add disk space.']],
]);

export function whyUnschedulable(pod: Pod, message: string, claims: Claims | undefined): Explanation {
  if (message === 'no nodes available to schedule pods')
    return { cause: 'There is no node.', remedy: 'Add a machine: `skein token create`, then `skein install --join`.' };
  return (
    refusals(pod, message) ??
    (claims && unusableClaim(pod, claims)) ?? {
      cause: 'No node meets its requirements.',
      remedy: 'Check the nodes and the requirements of the pod.',
    }
  );
}

function refusals(pod: Pod, message: string): Explanation | undefined {
  const [, all, tally = ''] = /^0\/(\d+) nodes are available: (\d.*)/.exec(message.slice(0, MAX_TALLY_LENGTH)) ?? [];
  const [sentence = ''] = `${tally} `.split('. ', 1);
  const named = namedMachines(pod.spec);
  if (sentence === `${all} ${AFFINITY}` && named.length > 0 && isOfProject(pod))
    return {
      cause: `It is tied to the machine ${someOf(named, 3)}, which is not in the cluster or lacks a label that it needs.`,
      remedy:
        'Name another machine with `node.hostname == NAME` in its `deploy.placement.constraints`, and run `skein up`. Files in paths of the machine do not move with it.',
    };
  const found = sentence.split(', ', MAX_REASONS).flatMap((entry) => {
    const [, count, reason = ''] = /^(\d+) (.*)/.exec(entry) ?? [];
    const known = REASONS.find(([prefix]) => reason.startsWith(prefix));
    if (!known) return [];
    const [prefix, cause, remedy] = known;
    const where = count !== all ? `${count} of ${all}` : all === '1' ? 'the only node' : 'all nodes';
    const [ownCause, ownRemedy = remedy] = (isOfProject(pod) && IN_PROJECT.get(prefix)) || [];
    const text = ownCause ?? (typeof cause === 'string' ? cause : cause(reason.slice(prefix.length), pod));
    return { cause: `${where} ${text}`, remedy: ownRemedy };
  });
  if (found.length === 0) return undefined;
  return {
    cause: `On ${found.map(({ cause }) => cause).join('; on ')}.`,
    remedy: [...new Set(found.map(({ remedy }) => remedy))].slice(0, 2).join(' Or: '),
  };
}

function unusableClaim(pod: Pod, claims: Claims): Explanation | undefined {
  const own = claimNamesOf(pod).map((name) => ({ name, claim: claims.get(`${pod.metadata.namespace}/${name}`) }));
  const gone = own.find(({ claim }) => !claim || claim.metadata.deletionTimestamp);
  const found = gone ?? own.find(({ claim }) => claim?.status?.phase !== 'Bound');
  if (!found) return undefined;
  const state = gone ? (gone.claim ? 'is being deleted' : 'does not exist') : 'is not bound';
  if (isOfProject(pod))
    return {
      cause: `Its volume ${oneLine(found.name, 253)} ${gone ? state : 'is not there yet'}.`,
      remedy: gone ? 'Run `skein up` again, or restore it from the trash.' : 'See the problem of that volume.',
    };
  return {
    cause: `Its PersistentVolumeClaim ${oneLine(found.name, 253)} ${state}.`,
    remedy: gone ? 'Create the claim, or correct its name in the pod.' : CHECK_CLAIM,
  };
}
