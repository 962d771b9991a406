/**
 * Defaults of pods and pod templates (upstream: `core/v1` defaults). All functions fill in what is absent, in place.
 */
import type {
  Container,
  ContainerPort,
  EphemeralContainer,
  HTTPGetAction,
  Lifecycle,
  PersistentVolumeClaimSpec,
  Pod,
  PodSpec,
  PodTemplateSpec,
  Probe,
  ResourceRequirements,
  Volume,
} from '../types/core-v1.js';
import { defaultPodResources } from './pod-resources.js';
import { isRepositoryName } from '../image-reference.js';
import { parseQuantity, Quantity } from '../quantity.js';

/** File mode 0644 of projected files. */
const DEFAULT_MODE = 0o644;

/** The pull policy follows the tag: none or `latest` (and no digest) means Always. */
export function pullPolicyOf(image: string): 'Always' | 'IfNotPresent' {
  // A template may leave the image to whatever completes it.
  if (image === '' || image.includes('@')) return 'IfNotPresent';
  // Any other tag is no part of a name. Upstream treats a reference that it cannot parse like one with such a tag.
  return isRepositoryName(image.replace(/:latest$/, '')) ? 'Always' : 'IfNotPresent';
}

function defaultHttpGet(action: HTTPGetAction | undefined): void {
  if (action === undefined) return;
  action.path ??= '/';
  action.scheme ??= 'HTTP';
}

function defaultProbe(probe: Probe | undefined): void {
  if (probe === undefined) return;
  defaultHttpGet(probe.httpGet);
  if (probe.grpc !== undefined) probe.grpc.service ??= '';
  probe.timeoutSeconds ||= 1;
  probe.periodSeconds ||= 10;
  probe.successThreshold ||= 1;
  probe.failureThreshold ||= 3;
}

function defaultLifecycle(lifecycle: Lifecycle | undefined): void {
  defaultHttpGet(lifecycle?.postStart?.httpGet);
  defaultHttpGet(lifecycle?.preStop?.httpGet);
}

/** Amounts finer than a thousandth are rounded up to one. */
export function roundResources(list: Record<string, string | number> | undefined): void {
  for (const [name, amount] of Object.entries(list ?? {})) {
    const text = String(amount);
    if (list === undefined || (!text.endsWith('u') && !text.endsWith('n'))) continue;
    const { format, milliValue } = parseQuantity(text);
    list[name] = Quantity.ofMilli(milliValue, format).toString();
  }
}

function defaultResources(resources: ResourceRequirements | undefined): void {
  roundResources(resources?.limits);
  roundResources(resources?.requests);
}

interface References {
  fieldRef?: { apiVersion?: string };
  resourceFieldRef?: { divisor?: string | number };
}

function defaultReferences({ fieldRef, resourceFieldRef }: References): void {
  if (fieldRef) fieldRef.apiVersion ??= 'v1';
  if (resourceFieldRef) resourceFieldRef.divisor ??= '0';
}

function defaultContainer(container: Container | EphemeralContainer): void {
  container.imagePullPolicy ??= pullPolicyOf(container.image ?? '');
  container.terminationMessagePath ??= '/dev/termination-log';
  container.terminationMessagePolicy ??= 'File';
  container.resources ??= {};
  defaultResources(container.resources);
  for (const port of container.ports ?? []) port.protocol ??= 'TCP';
  for (const { valueFrom } of container.env ?? []) {
    if (valueFrom) defaultReferences(valueFrom);
    if (valueFrom?.fileKeyRef) valueFrom.fileKeyRef.optional ??= false;
  }
  defaultProbe(container.livenessProbe);
  defaultProbe(container.readinessProbe);
  defaultProbe(container.startupProbe);
  defaultLifecycle(container.lifecycle);
}

/** Defaults of a claim's spec, wherever it appears. */
export function defaultClaimSpec(spec: PersistentVolumeClaimSpec | undefined): void {
  if (spec === undefined) return;
  spec.volumeMode ??= 'Filesystem';
  roundResources(spec.resources?.limits);
  roundResources(spec.resources?.requests);
}

function defaultDownwardItems(items: References[] | undefined): void {
  for (const item of items ?? []) defaultReferences(item);
}

interface Sources {
  hostPath?: { type?: string };
  iscsi?: { iscsiInterface?: string };
  rbd?: { pool?: string; user?: string; keyring?: string };
  scaleIO?: { storageMode?: string; fsType?: string };
  azureDisk?: { cachingMode?: string; kind?: string; fsType?: string; readOnly?: boolean };
}

/** Sources that pods and persistent volumes have in common. */
export function defaultVolumeSources({ hostPath, iscsi, rbd, scaleIO, azureDisk }: Sources): void {
  if (hostPath) hostPath.type ??= '';
  if (iscsi) iscsi.iscsiInterface ??= 'default';
  if (rbd) {
    rbd.pool ??= 'rbd';
    rbd.user ??= 'admin';
    rbd.keyring ??= '/etc/ceph/keyring';
  }
  if (scaleIO) {
    scaleIO.storageMode ??= 'ThinProvisioned';
    scaleIO.fsType ??= 'xfs';
  }
  if (azureDisk) {
    azureDisk.cachingMode ??= 'ReadWrite';
    azureDisk.kind ??= 'Shared';
    azureDisk.fsType ??= 'ext4';
    azureDisk.readOnly ??= false;
  }
}

function defaultVolume(volume: Volume): void {
  const { secret, configMap, downwardAPI, projected } = volume;
  if (Object.keys(volume).every((key) => key === 'name')) volume.emptyDir = {};
  if (secret !== undefined) secret.defaultMode ??= DEFAULT_MODE;
  if (configMap !== undefined) configMap.defaultMode ??= DEFAULT_MODE;
  if (downwardAPI !== undefined) {
    downwardAPI.defaultMode ??= DEFAULT_MODE;
    defaultDownwardItems(downwardAPI.items);
  }
  if (projected !== undefined) {
    projected.defaultMode ??= DEFAULT_MODE;
    for (const source of projected.sources ?? []) {
      if (source.serviceAccountToken !== undefined) source.serviceAccountToken.expirationSeconds ??= 3600;
      defaultDownwardItems(source.downwardAPI?.items);
    }
  }
  if (volume.image) volume.image.pullPolicy ??= pullPolicyOf(volume.image.reference ?? '');
  defaultVolumeSources(volume);
  defaultClaimSpec(volume.ephemeral?.volumeClaimTemplate?.spec);
}

/** What pods and templates share. */
export function defaultPodSpec(spec: PodSpec): void {
  spec.restartPolicy ??= 'Always';
  spec.terminationGracePeriodSeconds ??= 30;
  spec.dnsPolicy ??= 'ClusterFirst';
  spec.securityContext ??= {};
  spec.schedulerName ??= 'default-scheduler';
  const account = spec.serviceAccountName ?? spec.serviceAccount;
  if (account !== undefined) {
    spec.serviceAccountName = account;
    spec.serviceAccount = account;
  }
  for (const container of spec.containers ?? []) defaultContainer(container);
  for (const container of spec.initContainers ?? []) defaultContainer(container);
  for (const container of spec.ephemeralContainers ?? []) defaultContainer(container);
  for (const volume of spec.volumes ?? []) defaultVolume(volume);
  roundResources(spec.overhead);
  defaultResources(spec.resources);
}

export function defaultPodTemplate(template: PodTemplateSpec | undefined): void {
  if (template?.spec !== undefined) defaultPodSpec(template.spec);
}

/** A container that states only limits requests as much. */
function requestsFromLimits(resources: ResourceRequirements | undefined): void {
  if (resources?.limits === undefined) return;
  const requests = (resources.requests ??= {});
  for (const [name, limit] of Object.entries(resources.limits)) requests[name] ??= limit;
}

function hostPorts(ports: readonly ContainerPort[] | undefined): void {
  for (const port of ports ?? []) port.hostPort ||= port.containerPort;
}

/** `podIP` is the first of `podIPs`, and wins where they differ: older clients know only that one. */
function defaultPodIps({ status }: Pod): void {
  const first = status?.podIPs?.[0]?.ip;
  if (status?.podIP && status.podIP !== first) status.podIPs = [{ ip: status.podIP }];
  else if (status && first) status.podIP = first;
}

/** Defaults that only pods have, not templates. */
export function defaultPod(pod: Pod): void {
  const spec = (pod.spec ??= { containers: [] });
  defaultPodSpec(spec);
  spec.enableServiceLinks ??= true;
  if ((spec.terminationGracePeriodSeconds ?? 0) < 0) spec.terminationGracePeriodSeconds = 1;
  defaultPodIps(pod);
  for (const container of [...(spec.initContainers ?? []), ...(spec.containers ?? [])]) {
    requestsFromLimits(container.resources);
    if (spec.hostNetwork === true) hostPorts(container.ports);
  }
  defaultPodResources(spec);
}
