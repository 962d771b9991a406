/** How each kind is kept and merged (`KindPolicies`), from its schema and the table in the design. */
import { forgetOldest } from '../base/oldest-first.js';
import { KUBELET_LABEL } from '../api/skein/node-kinds.js';
import { controllerOf, type KubeObject } from '../api/object.js';
import { readyCondition } from '../api/readiness.js';
import { builtInCompiler } from '../api/schema/built-in.js';
import type { KindRegistry } from '../api/schema/registry.js';
import { firstSchemaOf } from '../api/schema/first-schemas.js';
import type { Node } from '../api/types/core-v1.js';
import { GENERIC_LAYOUT, layoutOf, type Layout } from '../store/crdt/shape.js';
import type { KindPolicies, KindPolicy } from '../store/kind-policy.js';
import { CONFLICT_KIND } from '../store/replication/conflict-log.js';
import { REGISTRY_OBJECT } from '../store/replication/peer-registry.js';
import { REVOKED_PEERS } from '../store/replication/revoked-peer.js';
import { WATERMARK_OBJECT } from '../store/replication/watermark.js';
import { identityOf } from './identities.js';
import { partitionOf } from './partitions.js';

/** Made by one machine at a time: the later stamp wins each part. All other kinds merge field by field. */
const MACHINE_MADE = new Set([
  '/pods',
  '/events',
  '/endpoints',
  'apps/controllerrevisions',
  'apps/replicasets',
  'coordination.k8s.io/leases',
  'discovery.k8s.io/endpointslices',
  'events.k8s.io/events',
  `${REGISTRY_OBJECT.group}/${REGISTRY_OBJECT.resource}`,
  `${REVOKED_PEERS.group}/${REVOKED_PEERS.resource}`,
  `${WATERMARK_OBJECT.group}/${WATERMARK_OBJECT.resource}`,
  CONFLICT_KIND,
]);

/** Kinds that need no tombstones, because it is harmless if a deleted object reappears for a while. */
const FORGETTABLE = new Set(['/events', 'events.k8s.io/events', CONFLICT_KIND]);

/** See `KindPolicy.isDerived`. */
const DERIVED = new Set([
  ...FORGETTABLE,
  'networking.k8s.io/ipaddresses',
  '/endpoints',
  'coordination.k8s.io/leases',
  'discovery.k8s.io/endpointslices',
  `${REGISTRY_OBJECT.group}/${REGISTRY_OBJECT.resource}`,
  `${WATERMARK_OBJECT.group}/${WATERMARK_OBJECT.resource}`,
]);

/** Objects that live on a node: see `KindPolicy.homeOf`. */
const HOMES: Readonly<Record<string, Pick<KindPolicy, 'homeOf' | 'isEvictable' | 'withoutGuesses' | 'guessed'>>> = {
  '/pods': {
    homeOf: ({ spec }) => (spec as { nodeName?: string } | undefined)?.nodeName,
    // A pod that nothing would replace stays with its lost node, so only a user deletes it.
    isEvictable: (pod) => controllerOf(pod) !== undefined,
  },
  '/nodes': {
    homeOf: ({ metadata }) => metadata.name,
    withoutGuesses: withoutNodeTaints,
    guessed: { specField: 'taints', manager: 'skein' },
  },
};

/** An unreachable node is tainted by whichever side cannot reach it. */
function withoutNodeTaints(node: KubeObject): KubeObject {
  const { spec } = node as { spec?: { readonly taints?: readonly { readonly key: string }[] } };
  const taints = spec?.taints?.filter(({ key }) => !key.startsWith('node.kubernetes.io/'));
  if (!spec || !taints) return node;
  const { taints: _, ...rest } = spec;
  return { ...node, spec: taints.length > 0 ? { ...rest, taints } : rest } as KubeObject;
}

/**
 * Workers and upstream kubelets report `True` or `False` themselves; `Unknown` is set when their Lease is not renewed.
 */
const contactWith: NonNullable<KindPolicies['contactWith']> = (name, get) => {
  const node = get({ group: '', resource: 'nodes', namespace: '', name }) as Node | undefined;
  const ready = readyCondition(node);
  if (!ready || node?.metadata.labels?.[KUBELET_LABEL] === undefined) return undefined;
  return ready.status === 'Unknown' ? 'lost' : 'reached';
};

const REGISTER: KindPolicy = { merge: 'register', layout: GENERIC_LAYOUT, tombstones: true };

/** Custom kinds come and go. */
const MAX_POLICIES = 1_024;

/** Layouts are compiled when a kind is first merged. */
export function createKindPolicies(registry: Pick<KindRegistry, 'all'>): KindPolicies {
  const known = new Map<string, KindPolicy>();
  return {
    partitionOf,
    contactWith,
    policyOf(group, resource) {
      const name = `${group}/${resource}`;
      let policy = known.get(name);
      if (policy) return policy;
      known.set(name, (policy = makePolicy(registry, group, resource)));
      forgetOldest(known, MAX_POLICIES);
      return policy;
    },
  };
}

function makePolicy(registry: Pick<KindRegistry, 'all'>, group: string, resource: string): KindPolicy {
  const name = `${group}/${resource}`;
  const identity = identityOf(name);
  const more = { ...HOMES[name], isDerived: DERIVED.has(name), ...(identity ? { identity } : {}) };
  if (MACHINE_MADE.has(name)) return { ...REGISTER, ...more, tombstones: !FORGETTABLE.has(name) };
  let layout: Layout | undefined;
  return {
    ...more,
    merge: 'document',
    tombstones: true,
    get layout() {
      layout ??= layoutFor(registry, group, resource);
      return layout;
    },
  };
}

/**
 * A layout is part of the data format: peers of all builds must lay an object out alike. So it follows the schemas of
 * Kubernetes 1.32, in which a later field is a leaf and a later kind has the generic layout.
 */
function layoutFor(registry: Pick<KindRegistry, 'all'>, group: string, resource: string): Layout {
  const info = registry.all().find((one) => one.group === group && one.resource === resource);
  const { schemas } = builtInCompiler();
  const named = (name: string) => firstSchemaOf(name, schemas[name]);
  const schema = info && named(info.schemaName);
  return schema ? layoutOf(schema, (ref) => named(ref.slice(ref.lastIndexOf('/') + 1))) : GENERIC_LAYOUT;
}
