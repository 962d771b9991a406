/**
 * The pod of `skein run`, and the objects that live as long as it does. Pure.
 *
 * The pod lacks its service's label, so no Service sends it traffic and no workload adopts it. It therefore needs
 * NetworkPolicies of its own. It also has its own variables and files, which an `up` cannot delete meanwhile.
 */
import {
  ALL_PORTS,
  AWAIT_ATTACH,
  AWAITED_PORTS,
  DNS_ALIASES,
  dnsAliasesOf,
  FILLED_VOLUMES,
  MAX_RESTARTS,
  PUBLISHED_PORTS,
  RESTART,
} from '../../../api/skein/docker-annotations.js';
import { mergesOf } from '../../../api/skein/merged-files.js';
import { isNetworkLabel } from '../../../api/skein/compose-networks.js';
import type { KubeObject, Stored } from '../../../api/object.js';
import type { Container, Pod, PodSpec, Volume, VolumeMount } from '../../../api/types/core-v1.js';
import type { NetworkPolicy, NetworkPolicyPeer } from '../../../api/types/networking-v1.js';
import { SLEEP_AFTER } from '../../../api/skein/sleep.js';
import { merge, settle } from '../../read/merge.js';
import type { Project } from '../../read/project.js';
import { commandWords, shortPorts } from '../../read/short-forms.js';
import { child, withEntries, withFields, without, type Tree } from '../../read/tree.js';
import { pathBelow } from '../../translate/attach.js';
import { HOSTNAME } from '../../translate/constraints.js';
import { present } from '../../translate/draft.js';
import { objectName, ONE_OFF_LABEL, PROJECT_LABEL, shortHash, VERSION_ANNOTATION } from '../../translate/names.js';
import { identityOf, type ServicePlan, type Translation } from '../../translate/translate.js';
import { anonymousClaimOf, REPLICA } from '../../translate/unnamed-volumes.js';
import { admitting, isPolicy } from '../plans/admission.js';
import { containersOf, isData, serviceOf, templateOf } from '../plans/changes.js';

/** What the command line replaces in the service. */
export interface Overrides {
  readonly command: readonly string[];
  readonly entrypoint?: string | undefined;
  readonly user?: string | undefined;
  readonly workdir?: string | undefined;
  /** In place of the service's ports. */
  readonly publish?: readonly string[] | undefined;
  readonly variables: readonly (readonly [string, string])[];
  /** Further keys of the service in their long forms. They are merged as those of an override file are. */
  readonly more?: Tree | undefined;
}

export function withOverrides(project: Project, key: string, overrides: Overrides): Project {
  const { command, entrypoint, user, workdir, variables } = overrides;
  const services = child(project.model, 'services');
  const written = child(services, key);
  if (!services || !written) return project;
  const at = { file: 'the command line', line: 0 };
  const list = (words: readonly string[]): Tree => ({ at, value: words.map((value) => ({ at, value })) });
  const set = variables.map(([name, value]) => [name, { at, value }] as const);
  let service = withFields(overrides.more ? settle(merge(written, overrides.more)) : written, {
    user,
    working_dir: workdir,
  });
  service = withEntries(service, [['environment', withEntries(child(service, 'environment') ?? list([]), set)]]);
  // As in Docker, the service's command is meant for its own entrypoint.
  if (entrypoint !== undefined)
    service = withEntries(without(service, 'command'), [
      ['entrypoint', list(commandWords(entrypoint, at, () => undefined))],
    ]);
  if (overrides.publish)
    service = withEntries(service, [
      ['ports', { at, value: overrides.publish.flatMap((text) => shortPorts(text, at)) }],
    ]);
  if (command.length > 0) service = withEntries(service, [['command', list(command)]]);
  return { ...project, model: withEntries(project.model, [['services', withEntries(services, [[key, service]])]]) };
}

/** The services that `service` needs, directly or through others. */
export function dependenciesOf(service: ServicePlan, { services }: Translation): ServicePlan[] {
  const names = new Set([service.name]);
  for (const name of names)
    for (const one of services.find((plan) => plan.name === name)?.dependencies ?? []) names.add(one.service);
  return services.filter(({ name }) => name !== service.name && names.has(name));
}

export interface OneOffWish {
  readonly name: string;
  readonly stdin: boolean;
  readonly tty: boolean;
  readonly isAttached: boolean;
  readonly isPublished?: boolean;
}

const claimsIn = (volumes: readonly Volume[] = []) =>
  volumes.flatMap(({ persistentVolumeClaim }) => persistentVolumeClaim?.claimName ?? []);

const mountsOf = ({ name: key, workload }: ServicePlan) =>
  containersOf(workload).find(({ name }) => name === objectName(key))?.volumeMounts ?? [];

/**
 * New mounts for the image's `VOLUME`s that the service keeps inside another volume. In Docker they are anonymous
 * volumes, so a one-off database is no second writer there. `unnamedPaths` also has the paths of other containers.
 */
function innerMounts(service: ServicePlan): VolumeMount[] {
  const mounts = mountsOf(service);
  const isInner = ({ name, mountPath }: VolumeMount) =>
    mounts.some((outer) => outer.name === name && pathBelow(outer.mountPath, mountPath) !== undefined);
  return mounts
    .filter((mount) => service.unnamedPaths.includes(mount.mountPath) && isInner(mount))
    .map(({ mountPath }) => ({ name: `anonymous-${shortHash(mountPath)}`, mountPath }));
}

/** As in Docker, a one-off container gets new anonymous volumes, and shares all others. */
export function oneOffVolumes(service: ServicePlan): Volume[] {
  const [{ name: key, workload }, mounts] = [service, mountsOf(service)];
  const used = [
    ...mounts.map(({ name }) => name),
    ...mergesOf(templateOf(workload)?.metadata ?? {}).map(({ source }) => source),
  ];
  const volumes = (templateOf(workload)?.spec?.volumes ?? [])
    .filter(({ name, persistentVolumeClaim }) => persistentVolumeClaim ?? used.includes(name))
    .map((one) =>
      one.persistentVolumeClaim?.claimName === anonymousClaimOf({ key }) ? { name: one.name, emptyDir: {} } : one,
    );
  return [...volumes, ...innerMounts(service).map(({ name }) => ({ name, emptyDir: {} }))];
}

/** Whatever a volume's class allows, the pod may run only where its volumes are in use already. */
function affinityOf({ affinity }: PodSpec, volumes: readonly Volume[], pods: readonly Pod[]): PodSpec['affinity'] {
  const claims = claimsIn(volumes);
  const users = pods.filter(
    ({ spec, status }) =>
      status?.phase !== 'Succeeded' &&
      status?.phase !== 'Failed' &&
      claimsIn(spec?.volumes).some((one) => claims.includes(one)),
  );
  const values = [...new Set(users.flatMap(({ spec }) => spec?.nodeName ?? []))];
  if (values.length === 0) return affinity;
  const terms = affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution?.nodeSelectorTerms ?? [{}];
  const nodeSelectorTerms = terms.map(({ matchExpressions = [] }) => ({
    matchExpressions: [...matchExpressions, { key: HOSTNAME, operator: 'In' as const, values }],
  }));
  return { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms } } };
}

function containerOf(service: ServicePlan, { stdin, tty, isAttached, isPublished }: OneOffWish): Container {
  const [{ workload }, name, inner] = [service, objectName(service.name), innerMounts(service)];
  const own: Container = { ...containersOf(workload).find((one) => one.name === name), name };
  if (!isPublished) delete own.ports;
  for (const field of ['startupProbe', 'readinessProbe', 'restartPolicy'] as const) delete own[field];
  const env = own.env?.map((one) => (one.name === REPLICA ? { name: REPLICA, value: '0' } : one));
  const volumeMounts = own.volumeMounts?.map(
    (one) => inner.find(({ mountPath }) => mountPath === one.mountPath) ?? one,
  );
  return { ...own, ...present({ env, volumeMounts }), stdin, stdinOnce: stdin && isAttached, tty };
}

/** Its scheduling gate holds it until the objects exist that it owns. `pods` are those of the namespace. */
export function oneOffPod(service: ServicePlan, wish: OneOffWish, pods: readonly Pod[]): Pod {
  const { workload } = service;
  const { metadata, spec = { containers: [] } } = templateOf(workload) ?? {};
  // The service's names must lead to its replicas, not to this pod.
  const dropped = [DNS_ALIASES, RESTART, MAX_RESTARTS, AWAITED_PORTS, SLEEP_AFTER, VERSION_ANNOTATION];
  const annotations = Object.entries(metadata?.annotations ?? {}).filter(
    ([key]) => !dropped.some((one) => key === one || key.startsWith(`${one}.`)),
  );
  const filled = innerMounts(service).map(({ name }) => name);
  if (filled.length > 0)
    annotations.push([FILLED_VOLUMES, [metadata?.annotations?.[FILLED_VOLUMES] ?? [], filled].flat().join(',')]);
  const volumes = oneOffVolumes(service);
  const labels = Object.entries(metadata?.labels ?? {}).filter(([key]) => key === PROJECT_LABEL || isNetworkLabel(key));
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: {
      name: wish.name,
      namespace: workload.metadata.namespace ?? '',
      labels: { ...Object.fromEntries(labels), [ONE_OFF_LABEL]: wish.name },
      annotations: { ...Object.fromEntries(annotations), ...(wish.isAttached && { [AWAIT_ATTACH]: 'true' }) },
    },
    spec: {
      ...spec,
      ...present({ affinity: affinityOf(spec, volumes, pods) }),
      initContainers: [],
      containers: [containerOf(service, wish)],
      volumes,
      restartPolicy: 'Never',
      schedulingGates: [{ name: ONE_OFF_LABEL }],
    },
  };
}

/** A policy isolates the pods that it selects, so another service's is extended only where it is `existing`. */
function policiesOf(
  pod: Stored<Pod>,
  service: ServicePlan,
  { services }: Translation,
  existing: readonly KubeObject[],
) {
  const { name } = pod.metadata;
  const podSelector = { matchLabels: { [ONE_OFF_LABEL]: name } };
  const listIn = (peers: readonly NetworkPolicyPeer[] | undefined) =>
    peers?.[0]?.podSelector?.matchExpressions?.[0]?.values;
  // A policy without a list admits every pod of the project.
  const admits = (wanted?: readonly NetworkPolicyPeer[], deployed?: readonly NetworkPolicyPeer[]) =>
    wanted !== undefined && (listIn(wanted)?.includes(serviceOf(service.workload)) ?? listIn(deployed) !== undefined);
  const written = services.flatMap(({ objects }) => objects);
  const others = existing.filter((one) => !services.some(({ workload }) => serviceOf(workload) === serviceOf(one)));
  const corrected = admitting([...others, ...written]);
  return [...written, ...others].filter(isPolicy).flatMap((policy): NetworkPolicy[] => {
    const { spec } = corrected(policy) as NetworkPolicy;
    const live = existing.find((one) => identityOf(one) === identityOf(policy)) as NetworkPolicy | undefined;
    const has = (type: 'Ingress' | 'Egress') => live?.spec?.policyTypes?.includes(type) === true;
    const isEntered = has('Ingress') && admits(spec?.ingress?.[0]?.from, live?.spec?.ingress?.[0]?.from);
    const isLeft = has('Egress') && admits(spec?.egress?.[0]?.to, live?.spec?.egress?.[0]?.to);
    const extension = {
      podSelector: spec?.podSelector ?? podSelector,
      policyTypes: [...(isEntered ? ['Ingress' as const] : []), ...(isLeft ? ['Egress' as const] : [])],
      ...(isEntered && { ingress: [{ from: [{ podSelector }] }] }),
      ...(isLeft && { egress: [{ to: [{ podSelector }] }] }),
    };
    return [
      ...(service.objects.includes(policy) ? [{ ...policy, metadata: { name }, spec: { ...spec, podSelector } }] : []),
      ...(isEntered || isLeft
        ? [{ ...policy, metadata: { name: `${name}.${serviceOf(policy)}` }, spec: extension }]
        : []),
    ];
  });
}

/** `pod` has been created. The names of the translation's ConfigMaps and Secrets must be new. */
export function oneOffObjects(
  pod: Stored<Pod>,
  service: ServicePlan,
  translation: Translation,
  existing: readonly KubeObject[],
  isPublished = false,
): KubeObject[] {
  const { name, uid } = pod.metadata;
  const { containers = [], volumes = [] } = pod.spec ?? {};
  const sources = volumes.flatMap(({ projected }) => projected?.sources ?? []);
  const used = [
    ...containers.flatMap(({ envFrom = [] }) => envFrom.map(({ secretRef }) => secretRef?.name)),
    ...sources.map(({ secret, configMap }) => (secret ?? configMap)?.name),
  ];
  const data = service.objects.filter((one) => isData(one) && used.includes(one.metadata.name));
  const ownerReferences = [{ apiVersion: 'v1', kind: 'Pod', name, uid }];
  const labels = { [ONE_OFF_LABEL]: name };
  const published = service.objects
    .filter(({ metadata }) => isPublished && metadata.annotations?.[PUBLISHED_PORTS])
    .map(({ metadata: { annotations = {} }, spec, ...one }, at) => ({
      ...one,
      metadata: { name: `${name}-${at}`, labels, annotations, ownerReferences },
      spec: { ...(spec as object), selector: labels },
    }));
  const others = [...data, ...policiesOf(pod, service, translation, existing)].map((one) => ({
    ...one,
    metadata: { name: one.metadata.name ?? '', labels, ownerReferences },
  }));
  return [...others, ...published];
}

/** `--use-aliases`: the Service with the names of a service that is not deployed, for its one-off container. */
export function oneOffNames(pod: Stored<Pod>, { objects }: ServicePlan): KubeObject[] {
  const { name, uid } = pod.metadata;
  const labels = { [ONE_OFF_LABEL]: name };
  const ownerReferences = [{ apiVersion: 'v1', kind: 'Pod', name, uid }];
  return objects
    .filter(({ metadata }) => metadata.annotations?.[ALL_PORTS])
    .map(({ metadata, spec, ...one }) => {
      const aliases = [metadata.name ?? '', ...dnsAliasesOf(metadata)].join();
      const annotations = { [ALL_PORTS]: 'true', [DNS_ALIASES]: aliases };
      return {
        ...one,
        metadata: { name: `run-${shortHash(name)}`, labels, annotations, ownerReferences },
        spec: { ...(spec as object), selector: labels },
      };
    });
}
