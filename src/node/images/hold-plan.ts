/**
 * Which images a peer holds for pods that run elsewhere, so that they can come to it while their registry is
 * unreachable: those of the pods whose volumes it has copies of, and its share of those that only one machine has. All
 * peers choose alike, without talking to each other. Pure.
 */
import { createHash } from 'node:crypto';
import { mayRunOn } from '../../api/placement/node-rules.js';
import { isReady } from '../../api/readiness.js';
import { CLUSTER_REGISTRY } from '../../api/registry/names.js';
import { INSPECT_IMAGE } from '../../api/skein/image-settings.js';
import { isPeerNode } from '../../api/skein/node-kinds.js';
import { SELF_IMAGE } from '../../api/skein/self-image.js';
import type { Node, Pod } from '../../api/types/core-v1.js';
import { parseReference } from './reference.js';

export interface Hold {
  readonly reference: string;
  /** The names of the pod's pull secrets. */
  readonly secrets: readonly string[];
  /** The pod's pull policy is `Never`. */
  readonly avoidsRegistry: boolean;
}

export interface HoldFacts {
  /** Of one namespace. */
  readonly pods: readonly Pod[];
  readonly nodes: readonly Node[];
  /** The nodes that have the pod's replicated volumes, or copies of them. */
  readonly copiesOf: (pod: Pod) => readonly string[];
}

export interface HoldPlan {
  readonly holds: readonly Hold[];
  /** The images of pods that are waiting to run. They are not fetched, but stay if they are held. */
  readonly awaited: readonly string[];
}

interface Use {
  readonly pod: Pod;
  readonly reference: string;
  readonly avoidsRegistry: boolean;
  /** The pod's node has had the image. */
  readonly hasRun: boolean;
}

export function usesOf(pod: Pod): Use[] {
  const { metadata, spec, status } = pod;
  if (status?.phase === 'Succeeded' || status?.phase === 'Failed' || metadata.annotations?.[INSPECT_IMAGE]) return [];
  const statuses = [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])];
  const containers = [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])].map((one) => ({
    reference: one.image ?? '',
    policy: one.imagePullPolicy,
    hasRun: statuses.some(({ name, imageID }) => name === one.name && imageID),
  }));
  const volumes = (spec?.volumes ?? []).flatMap(({ image }) =>
    image ? { reference: image.reference ?? '', policy: image.pullPolicy, hasRun: status?.phase === 'Running' } : [],
  );
  return [...containers, ...volumes].map(({ policy, ...use }) => ({ ...use, pod, avoidsRegistry: policy === 'Never' }));
}

const cpuOf = (node: Node | undefined) => node?.status?.nodeInfo?.architecture;

/** A peer that could run the pod; or else one with the same CPU, from which a later machine can get the image. */
function secondFor({ pod, reference }: Use, nodes: readonly Node[]): string | undefined {
  const home = nodes.find(({ metadata }) => metadata.name === pod.spec?.nodeName);
  const mayRun = mayRunOn(pod);
  const [best] = nodes
    .filter((node) => node !== home && isPeerNode(node) && isReady(node))
    .map((node) => ({
      name: node.metadata.name,
      fit: (cpuOf(node) === cpuOf(home) ? 2 : 0) + (mayRun(node) ? 1 : 0),
      rank: createHash('sha256').update(`${reference} ${node.metadata.name}`).digest().readUInt32BE(),
    }))
    .filter(({ fit }) => fit > 0)
    .toSorted((a, b) => b.fit - a.fit || b.rank - a.rank);
  return best?.name;
}

function isEverywhere(reference: string): boolean {
  const parsed = parseReference(reference);
  return !parsed.ok || (parsed.reference.domain === 'docker.io' && parsed.reference.path === SELF_IMAGE);
}

export function planHolds(own: string, { pods, nodes, copiesOf }: HoldFacts): HoldPlan {
  const peers = new Set(nodes.filter(isPeerNode).map(({ metadata }) => metadata.name));
  const holds: Hold[] = [];
  const awaited: string[] = [];
  for (const [reference, all] of Map.groupBy(pods.flatMap(usesOf), (use) => use.reference)) {
    const uses = all.filter(({ hasRun }) => hasRun);
    const [first] = uses;
    if (uses.length < all.length) awaited.push(reference);
    const homes = new Set(uses.map(({ pod }) => pod.spec?.nodeName));
    if (!first || homes.has(own) || isEverywhere(reference)) continue;
    const copies = uses.flatMap(({ pod }) => copiesOf(pod)).filter((name) => peers.has(name));
    // The cluster's registry has two copies of its own.
    const isAlone = new Set([...homes, ...copies]).size < 2 && !reference.startsWith(`${CLUSTER_REGISTRY}/`);
    const use =
      uses.find(({ pod }) => copiesOf(pod).includes(own)) ?? (isAlone && secondFor(first, nodes) === own && first);
    if (!use) continue;
    const secrets = (use.pod.spec?.imagePullSecrets ?? []).flatMap(({ name }) => name ?? []);
    holds.push({ reference, secrets, avoidsRegistry: use.avoidsRegistry });
  }
  return { holds, awaited };
}
