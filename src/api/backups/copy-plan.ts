/**
 * Separates the copy of a namespace from its original. The copy writes to nothing that the original writes to, takes
 * none of its requests, and does none of its scheduled work. What cannot be separated is created stopped or left out,
 * with a warning. Addresses outside the cluster in a program's own settings are not recognised. Pure.
 */
import type { KubeObject } from '../object.js';
import { applyMergePatch } from '../patch/merge.js';
import { podReferences } from '../pod-references.js';
import type { ResourceRef } from '../resource.js';
import { RECORD_LABEL, STOPPED } from '../skein/compose-labels.js';
import { LOCALHOST_PORTS } from '../skein/docker-annotations.js';
import { STOPPED_CLASS } from '../skein/ingress-class.js';
import { ADDRESS, POOL, SHARED } from '../skein/load-balancer-annotations.js';
import type { ConfigMap, PodSpec, Service, Volume } from '../types/core-v1.js';
import type { Ingress } from '../types/networking-v1.js';
import {
  containersIn,
  hostPathOf,
  outsideStorageOf,
  podOf,
  switchOf,
  switchWith,
  writtenVolumes,
  type Switch,
} from './workloads.js';

const GATEWAY_GROUP = 'gateway.networking.k8s.io';
const CLASS_ANNOTATION = 'kubernetes.io/ingress.class';
/** Compose files often mount these without `:ro`, but no program writes to them. */
const CLOCK_PATHS = ['/etc/localtime', '/etc/timezone', '/usr/share/zoneinfo'];

export interface Planned {
  readonly resource: ResourceRef;
  readonly object: KubeObject;
}

type Verdict =
  | { readonly type: 'keep' }
  | { readonly type: 'change'; readonly patch: object; readonly note: string }
  | { readonly type: 'stop'; readonly by: Switch; readonly why: string }
  | { readonly type: 'omit'; readonly why: string };

const KEEP: Verdict = { type: 'keep' };

const kindOf = ({ resource: { group, resource } }: Planned) => `${group}/${resource}`;
const quoted = (text: string) => `'${text.replaceAll("'", "'\\''")}'`;

/** `objects` are in the copy's namespace already, and `from` has those of its originals. */
export function planCopy<T extends Planned>(
  objects: readonly T[],
  from: readonly string[],
): { objects: T[]; warnings: string[] } {
  const original = new Original(objects, from);
  const warnings: string[] = [];
  const separated = objects.flatMap((planned) => {
    const { resource, object } = planned;
    const { namespace, name } = object.metadata;
    // A rollback would deploy the original's objects, with its paths and host names.
    if (object.metadata.labels?.[RECORD_LABEL] !== undefined) return [];
    const verdict = verdictOn(planned, original);
    const subject = `${resource.kind} ${name}`;
    switch (verdict.type) {
      case 'keep':
        return planned;
      case 'omit':
        warnings.push(`${subject} was left out: ${verdict.why}. Create one for the copy if it needs it`);
        return [];
      case 'change':
        warnings.push(`${subject} ${verdict.note}`);
        return { ...planned, object: applyMergePatch(object, verdict.patch) };
      case 'stop': {
        const target = `${[resource.resource, resource.group].filter(Boolean).join('.')} ${name}`;
        const command = `kubectl -n ${namespace} patch ${target} --type merge -p ${quoted(JSON.stringify(verdict.by.start))}`;
        warnings.push(`${subject} is stopped: ${verdict.why}. When that can do no harm, start it with: ${command}`);
        return { ...planned, object: applyMergePatch(object, verdict.by.stop) };
      }
    }
  });
  return { objects: separated, warnings };
}

/** Finds what the objects of the copy have of the original, such as the DNS names of its Services. */
export class Original {
  private readonly services: ReadonlySet<string | undefined>;
  /** By `kind/name`, the first such name in each ConfigMap and Secret. */
  private readonly named = new Map<string, string | undefined>();

  constructor(
    objects: readonly Planned[],
    private readonly namespaces: readonly string[],
  ) {
    const byKind = Map.groupBy(objects, kindOf);
    this.services = new Set(byKind.get('/services')?.map(({ object }) => object.metadata.name));
    for (const kind of ['/configmaps', '/secrets']) {
      for (const { object } of byKind.get(kind) ?? []) {
        const texts = Object.values((object as ConfigMap).data ?? {}).map((text) =>
          kind === '/secrets' ? Buffer.from(text, 'base64').toString('latin1') : text,
        );
        this.named.set(`${kind}/${object.metadata.name}`, this.nameIn(texts.join(' ')));
      }
    }
  }

  /** Returns a name such as `db.shop` or `db-0.db.shop.svc.cluster.local`. */
  nameIn(text: string): string | undefined {
    return text.split(/[^a-z\d.-]+/i).find((word) => {
      const labels = word.toLowerCase().split('.');
      return labels.some(
        (label, at) =>
          this.namespaces.includes(label) &&
          (labels[at + 1] === 'svc' || (!labels[at + 1] && this.services.has(labels[at - 1] ?? ''))),
      );
    });
  }

  /** The first few reasons why such a pod must not run beside the original. */
  sharedBy(spec: PodSpec): string[] {
    const name = this.nameUsedBy(spec);
    const named = name === undefined ? [] : [`its settings name the original's ${name}`];
    return [...new Set([...outsideUsesOf(spec), ...named])].slice(0, 5);
  }

  private nameUsedBy(spec: PodSpec): string | undefined {
    const { configMaps, secrets } = podReferences({ metadata: {}, spec });
    const keys = [
      ...Array.from(configMaps, (name) => `/configmaps/${name}`),
      ...Array.from(secrets, (name) => `/secrets/${name}`),
    ];
    return this.nameIn(JSON.stringify(spec)) ?? keys.map((key) => this.named.get(key)).find(Boolean);
  }
}

function verdictOn(planned: Planned, original: Original): Verdict {
  const { object, resource } = planned;
  const kind = kindOf(planned);
  const spec = podOf(kind, object)?.spec;
  if (spec) {
    const reasons = original.sharedBy(spec);
    if (resource.group === 'batch') reasons.push("it would repeat the original's work");
    const by = switchOf(kind, object) ?? switchOfStopped(object);
    return by && reasons.length > 0 ? { type: 'stop', by, why: reasons.join(', and ') } : KEEP;
  }
  if (kind === '/services') return serviceVerdict(object as Service);
  if (kind === '/endpoints' || kind === 'discovery.k8s.io/endpointslices')
    return { type: 'omit', why: 'it leads to the same servers as the original' };
  if (kind === 'networking.k8s.io/ingresses') return ingressVerdict(object as Ingress);
  if (resource.group === GATEWAY_GROUP) return gatewayVerdict(object);
  // An operator may make pods of a custom resource, and there is no common way to stop one.
  if (!resource.group.includes('.') || resource.group.endsWith('.k8s.io')) return KEEP;
  const text = JSON.stringify(object.spec ?? {});
  const name = original.nameIn(text);
  if (name !== undefined) return { type: 'omit', why: `it names the original's ${name}` };
  return /"(?:hostPath|nfs)":\{/.test(text) ? { type: 'omit', why: "it uses the original's storage" } : KEEP;
}

/** `skein start` starts what `skein stop` has marked, so the copy of a stopped service loses the mark. */
function switchOfStopped({ kind, metadata }: KubeObject): Switch | undefined {
  const replicas = metadata.annotations?.[STOPPED];
  if (replicas === undefined) return undefined;
  const spec = kind === 'Job' ? { suspend: false } : { replicas: Number(replicas) || 1 };
  return { stop: { metadata: { annotations: { [STOPPED]: null } } }, start: { spec } };
}

/** A read-only mount does not protect a socket or a device. */
function isChannel(volume: Volume): boolean {
  const path = hostPathOf(volume) ?? '';
  const type = volume.hostPath?.type ?? '';
  return type === 'Socket' || type.endsWith('Device') || /^\/(?:dev|run|var\/run)(?:\/|$)|\.sock$/.test(path);
}

function* outsideUsesOf(spec: PodSpec): Generator<string> {
  for (const volume of writtenVolumes(spec)) {
    const storage = outsideStorageOf(volume);
    if (storage !== undefined && !CLOCK_PATHS.includes(hostPathOf(volume) ?? ''))
      yield `it shares ${storage} with the original`;
  }
  for (const volume of (spec.volumes ?? []).filter(isChannel))
    yield `it shares the path ${hostPathOf(volume)} with the original`;
  if (spec.hostNetwork) yield "it uses its machine's network";
  if (spec.hostPID || spec.hostIPC) yield "it reaches its machine's processes";
  if (spec.resourceClaims?.length) yield 'it claims a device';
  for (const { ports = [], resources, securityContext } of containersIn(spec)) {
    if (securityContext?.privileged) yield 'it is privileged';
    for (const { hostPort } of ports) if (hostPort) yield `it opens the port ${hostPort} of its machine`;
    for (const name of Object.keys(resources?.limits ?? {})) if (name.includes('/')) yield `it uses the device ${name}`;
  }
}

function serviceVerdict({ metadata, spec }: Service): Verdict {
  if (spec?.type === 'ExternalName')
    return { type: 'omit', why: `it leads to ${spec.externalName}, as the original does` };
  const published = Object.keys(metadata.annotations ?? {}).filter(
    (key) => key.startsWith('external-dns.') || [...ADDRESS, ...POOL, ...SHARED, LOCALHOST_PORTS].includes(key),
  );
  const annotations = Object.fromEntries(published.map((key) => [key, null]));
  if (spec?.type !== 'LoadBalancer') {
    // A cluster IP without external addresses may not have a policy for their traffic.
    const hasPolicy = spec?.type !== 'NodePort' && spec?.externalTrafficPolicy !== undefined;
    const patch = {
      metadata: { annotations },
      spec: { externalIPs: null, ...(hasPolicy && { externalTrafficPolicy: null }) },
    };
    const note = "does not publish the original's addresses";
    return published.length > 0 || spec?.externalIPs || hasPolicy ? { type: 'change', patch, note } : KEEP;
  }
  // A node port would open a port to clients that the source ranges keep out.
  const type = spec.loadBalancerSourceRanges?.length ? 'ClusterIP' : 'NodePort';
  const unbalanced = {
    type,
    allocateLoadBalancerNodePorts: null,
    externalIPs: null,
    loadBalancerIP: null,
    loadBalancerClass: null,
    loadBalancerSourceRanges: null,
    ...(type === 'ClusterIP' && { externalTrafficPolicy: null }),
  };
  return {
    type: 'change',
    patch: { metadata: { annotations }, spec: unbalanced },
    note: `is of the type ${type}, because a load balancer would compete for the original's ports and addresses`,
  };
}

const SAME_HOSTS = "it would answer for the original's host names";

function ingressVerdict({ metadata, spec }: Ingress): Verdict {
  const annotated = metadata.annotations?.[CLASS_ANNOTATION];
  const withClass = (ingressClassName: string | null, annotation: string | null) => ({
    ...(annotated !== undefined && { metadata: { annotations: { [CLASS_ANNOTATION]: annotation } } }),
    spec: { ingressClassName },
  });
  const [stop, start] = [withClass(STOPPED_CLASS, null), withClass(spec?.ingressClassName ?? null, annotated ?? null)];
  return { type: 'stop', by: { stop, start }, why: SAME_HOSTS };
}

function gatewayVerdict(object: KubeObject): Verdict {
  const { gatewayClassName, parentRefs } = (object.spec ?? {}) as {
    readonly gatewayClassName?: string;
    readonly parentRefs?: readonly { readonly namespace?: string }[];
  };
  if (gatewayClassName !== undefined)
    return { type: 'stop', by: switchWith({ gatewayClassName: STOPPED_CLASS }, { gatewayClassName }), why: SAME_HOSTS };
  // A route to the copy's own Gateway is stopped with that.
  if (!parentRefs?.some(({ namespace }) => namespace !== undefined)) return KEEP;
  return { type: 'stop', by: switchWith({ parentRefs: null }, { parentRefs }), why: SAME_HOSTS };
}
