/**
 * Why the scheduler cannot be scheduled, from its words: `0/3 nodes are available: 1 Insufficient cpu, 2 node(s) were
 * unschedulable.`
 */
import type { Pod } from '../types/core-v1.js';

interface Reason {
  readonly sign: RegExp;
  readonly why: (found: RegExpExecArray, pod: Pod) => string;
  readonly wayOut: string;
}

const asked = (pod: Pod, resource: string): string => {
  const requests = (pod.spec?.containers ?? []).flatMap(({ resources }) => resources?.requests?.[resource] ?? []);
  return requests.length === 0 ? '' : `; it asks for ${requests.join(' + ')}`;
};

const REASONS: readonly Reason[] = [
  {
    sign: /Insufficient ([\w./-]+)/,
    why: ([, resource = ''], pod) => `not enough ${resource} is free${asked(pod, resource)}`,
    wayOut: 'Lower its resource requests, free capacity on a node, or add a machine.',
  },
  {
    sign: /were unschedulable/,
    why: () => 'they are cordoned',
    wayOut: 'Uncordon a node.',
  },
  {
    sign: /untolerated taint \{([^:{}]+)(?:: ([^{}]*))?\}/,
    why: ([, key = '']) =>
      /unreachable|not-ready/.test(key)
        ? 'they do not answer'
        : `they have the taint ${key}, which it does not tolerate`,
    wayOut: 'Bring the node back, remove the taint, or give the pod a toleration.',
  },
  {
    sign: /node affinity\/selector|requested node name/,
    why: ({ input }, { spec }) =>
      input.includes('requested node name')
        ? 'it names another one'
        : `their labels do not match its node selector (${
            Object.entries(spec?.nodeSelector ?? {})
              .map(([key, value]) => `${key}=${value}`)
              .join(', ') || 'node affinity'
          })`,
    wayOut: 'Label a node, or change the node selector.',
  },
  {
    sign: /free ports/,
    why: () => 'its host port is in use',
    wayOut: 'Use a Service instead of a host port, or fewer replicas than nodes.',
  },
  {
    sign: /anti-affinity/,
    why: () => 'they violate its pod anti-affinity',
    wayOut: 'Add a machine, or prefer the anti-affinity instead of requiring it.',
  },
  {
    sign: /pod affinity/,
    why: () => 'they do not satisfy its pod affinity',
    wayOut: 'Start those first, or prefer the affinity instead of requiring it.',
  },
  {
    sign: /topology spread/,
    why: () => 'they violate its topology spread constraints',
    wayOut: 'Bring back the missing nodes, or allow more skew.',
  },
  {
    sign: /volume node affinity conflict/,
    why: () => 'its volume is on another machine',
    wayOut: 'Bring that machine back.',
  },
  {
    sign: /persistent volumes to bind|unbound|persistentvolumeclaim/i,
    why: () => 'its PersistentVolumeClaim is not bound',
    wayOut: 'Check the claim: its StorageClass may not exist, or may be out of space.',
  },
];

export function placementFinding(message: string, pod: Pod): { readonly why: string; readonly wayOut: string } {
  const [, free, all] = /\b(\d+)\/(\d+) nodes are available/.exec(message) ?? [];
  if (all === '0' || /no nodes available/.test(message))
    return { why: 'There is no node.', wayOut: 'Add a machine: `skein token create`, then `skein install --join`.' };
  const parts = message.replace(/^[^:]*: /, '').split(/, (?=\d)|\. preemption/);
  const found = parts.flatMap((part) => {
    const reason = REASONS.find(({ sign }) => sign.test(part));
    const match = reason?.sign.exec(part);
    if (!reason || !match) return [];
    const count = /^(\d+) /.exec(part)?.[1];
    const where =
      count === undefined
        ? ''
        : count === all
          ? all === '1'
            ? 'On the only node '
            : 'On all nodes '
          : `on ${count} of ${all} `;
    return [{ text: where + reason.why(match, pod), wayOut: reason.wayOut }];
  });
  if (found.length === 0) return { why: message, wayOut: 'Check the nodes and the requirements of the pod.' };
  const why = found.map(({ text }) => text).join('; ');
  const ways = [...new Set(found.map(({ wayOut }) => wayOut))];
  return {
    why: `${why.charAt(0).toUpperCase()}${why.slice(1)}.`,
    wayOut: ways.slice(0, free === undefined ? 1 : 2).join(' Or: '),
  };
}
