/**
 * `network_mode: service:NAME`. Only the containers of one pod share a network, so such a service runs in the other's
 * pod.
 */
import { BACKUP_ANNOTATION } from '../../api/backups/resources.js';
import {
  COPIED_VOLUMES,
  DNS_ALIASES,
  FILLED_VOLUMES,
  NODE_ALIASES,
  PER_CONTAINER,
  TMPFS_OPTIONS,
} from '../../api/skein/docker-annotations.js';
import { MERGED_VOLUMES } from '../../api/skein/merged-files.js';
import type { Dependency } from './dependencies.js';
import { present, type Draft } from './draft.js';

type Dependencies = ReadonlyMap<string, readonly Dependency[]>;

/** Refuses what a container cannot have apart from its pod. */
export function checkGuest({ service, run, pod }: Draft, host: Draft): void {
  const field = service.get('network_mode');
  const own = ['ports', 'networks', 'hostname', 'dns', 'extra_hosts'].find((key) => service.get(key).isSet);
  if (own !== undefined) throw service.get(own).error(`it belongs to ${host.key}, whose network this service has`);
  if (run.isJob || host.run.isJob) throw field.error('a service that runs to completion cannot share a network');
  if (run.replicas !== 1 || host.run.replicas !== 1 || run.mode !== host.run.mode)
    throw field.error('services that share a network must have one replica each');
  const differing = (['hostPID', 'hostIPC', 'runtimeClassName'] as const).find((key) => pod[key] !== host.pod[key]);
  if (differing) throw field.error(`it runs in the pod of ${host.key}, so both need the same pid, ipc and runtime`);
  field.warn(`it runs in the pod of ${host.key}: both are replaced when one changes, and restarted whenever they exit`);
}

function absorb(host: Draft, guest: Draft): void {
  const pod = host.pod;
  const other = guest.pod;
  const volumes = (other.volumes ?? []).filter(({ name }) => !pod.volumes?.some((one) => one.name === name));
  const own = pod.securityContext ?? {};
  const more = other.securityContext ?? {};
  const sysctls = new Map([...(own.sysctls ?? []), ...(more.sysctls ?? [])].map((one) => [one.name, one]));
  const groups = new Set([...(own.supplementalGroups ?? []), ...(more.supplementalGroups ?? [])]);
  const securityContext = present({ sysctls: [...sysctls.values()], supplementalGroups: [...groups] });
  Object.assign(
    pod,
    present({
      volumes: [...(pod.volumes ?? []), ...volumes],
      securityContext: Object.keys(securityContext).length > 0 ? securityContext : undefined,
      nodeSelector: pod.nodeSelector ?? other.nodeSelector,
      terminationGracePeriodSeconds: Math.max(...[pod, other].map((one) => Number(one.terminationGracePeriodSeconds))),
    }),
  );
  for (const key of [
    FILLED_VOLUMES,
    COPIED_VOLUMES,
    MERGED_VOLUMES,
    TMPFS_OPTIONS,
    DNS_ALIASES,
    NODE_ALIASES,
    BACKUP_ANNOTATION.hostPaths,
    BACKUP_ANNOTATION.skipHostPaths,
  ]) {
    const list = guest.podAnnotations[key];
    if (list !== undefined) host.annotate(key, list);
  }
  host.isExclusive ||= guest.isExclusive;
  host.objects.push(...guest.objects);
  host.constraints.push(...guest.constraints);
  for (const [path, mount] of guest.hostPaths) host.hostPaths.set(path, mount);
  for (const [resource, advice] of guest.devices) host.devices.set(resource, advice);
}

/**
 * Puts the containers of a service's guests into its pod. Those up to the last one that another waits for with
 * `service_healthy` become sidecars, which the kubelet waits for at every start: no client runs before its VPN is up.
 */
export function joinGuests(host: Draft, dependencies: Dependencies): void {
  if (host.guests.length === 0) return;
  const members = [host, ...host.guests];
  // An init would take process 1 from all containers of the pod, and some programs insist on being that.
  const withInit = members.filter(({ pod }) => pod.shareProcessNamespace);
  const without = members.find((one) => !withInit.includes(one));
  if (without) {
    delete host.pod.shareProcessNamespace;
    for (const { service } of withInit)
      service
        .get('init')
        .warn(`has no effect unless all services that share its network have it, and ${without.key} does not`);
  }
  for (const guest of host.guests) absorb(host, guest);
  for (const { name, podAnnotations } of members) {
    for (const key of PER_CONTAINER) {
      const value = podAnnotations[key];
      delete podAnnotations[key];
      if (value !== undefined) host.podAnnotations[`${key}.${name}`] = value;
    }
  }
  const awaited = members
    .flatMap(({ key }) => dependencies.get(key) ?? [])
    .filter(({ condition }) => condition === 'service_healthy');
  const count = members.findLastIndex(({ key }) => awaited.some(({ service }) => service === key)) + 1;
  const containers = members.map(({ container }) => container);
  if (count > 0)
    host.pod.initContainers = containers.slice(0, count).map((one) => ({ ...one, restartPolicy: 'Always' }));
  host.pod.containers = containers.slice(count);
}

/**
 * Returns the dependencies between pods. A guest's dependency that needs the guest's own pod first is dropped. `drafts`
 * are in their start order.
 */
export function podDependencies(drafts: readonly Draft[], dependencies: Dependencies): Map<string, Dependency[]> {
  const podOf = new Map(drafts.map(({ key, host }) => [key, host?.key ?? key]));
  const found = new Map(drafts.filter(({ host }) => !host).map(({ key }): [string, Dependency[]] => [key, []]));
  const reaches = (from: string, to: string) => {
    const seen = new Set([from]);
    for (const pod of seen) for (const { service } of found.get(pod) ?? []) seen.add(service);
    return seen.has(to);
  };
  for (const { key, host, service } of drafts.toSorted((a, b) => Number(Boolean(a.host)) - Number(Boolean(b.host)))) {
    const own = host?.key ?? key;
    for (const { service: name, condition } of dependencies.get(key) ?? []) {
      const other = podOf.get(name) ?? name;
      if (other === own) continue;
      if (reaches(other, own)) service.warn(`it does not wait for ${name}, which waits for the pod of ${own}`);
      else found.get(own)?.push({ service: other, condition });
    }
  }
  return found;
}
