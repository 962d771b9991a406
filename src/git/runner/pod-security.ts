/**
 * What a project needs beyond its namespace. Pod Security refuses pods, but not their workloads, so `up` would stop a
 * service before it learns that the new one cannot start. This asks the API server beforehand.
 */
import { posix } from 'node:path';
import { ApiError } from '../../api/errors.js';
import type { KubeObject } from '../../api/object.js';
import { LOCALHOST_PORTS } from '../../api/skein/docker-annotations.js';
import type { GitNeeds } from '../../api/skein/git-sources.js';
import {
  allowedPathText,
  allowsPath,
  isLoopbackAddress,
  isOnlyRead,
  type AllowedPath,
  type MachineAccess,
} from '../../api/skein/machine-access.js';
import type { Service } from '../../api/types/core-v1.js';
import { containersOf, serviceOf, templateOf } from '../../compose/deploy/plans/changes.js';
import { refuse } from '../../compose/deploy/environment.js';
import type { Observed } from '../../compose/deploy/observation/observe.js';
import type { ProjectClient } from '../../compose/deploy/project-client.js';
import { identityOf, objectsOf, type Translation } from '../../compose/translate/translate.js';
import { givesRoot, isWithin, TIME_ZONE } from '../machine-paths.js';

const MAX_PORTS = 200;
const MAX_NETWORKS = 20;

const isAtLocalhost = ({ metadata }: KubeObject) => metadata.annotations?.[LOCALHOST_PORTS] !== undefined;
const portsOf = (service: KubeObject) => ((service as Service).spec?.ports ?? []).map(({ port }) => port);

const loopbackPortsOf = (workload: KubeObject): number[] =>
  containersOf(workload)
    .flatMap(({ ports = [] }) => ports)
    .flatMap(({ hostIP, hostPort }) => (hostPort && isLoopbackAddress(hostIP) ? [hostPort] : []));

const hostPathsOf = (workload: KubeObject): AllowedPath[] =>
  (templateOf(workload)?.spec?.volumes ?? []).flatMap(({ name, hostPath }) =>
    hostPath ? [{ path: posix.resolve(hostPath.path), isReadOnly: isOnlyRead(name, containersOf(workload)) }] : [],
  );

/** What an administrator's `up` would give the project, and `skein git add` gives it. */
export function needsOf(translation: Translation): GitNeeds {
  const ports = [
    ...translation.services.flatMap(({ workload }) => loopbackPortsOf(workload)),
    ...objectsOf(translation).filter(isAtLocalhost).flatMap(portsOf),
  ];
  const networks = translation.networks.map(({ name, missingLabel }) => ({
    name: name.slice(0, 200),
    isInternal: missingLabel?.[1] === 'internal',
  }));
  return { ports: [...new Set(ports)].slice(0, MAX_PORTS), networks: networks.slice(0, MAX_NETWORKS) };
}

/** Names the narrowest grant that helps. */
export function adviceFor(source: string, workload: KubeObject, access: MachineAccess | undefined): string {
  const paths = hostPathsOf(workload).filter((one) => !allowsPath(access?.paths ?? [], one));
  const ports = loopbackPortsOf(workload).filter((one) => !access?.ports.has(one));
  const command = `skein git add ${source}`;
  if (paths.some(givesRoot) || paths.length + ports.length === 0) return `${command} --privileged allows that`;
  const named = paths.filter(
    ({ path, isReadOnly }) => !isReadOnly || !TIME_ZONE.some((one) => isWithin(path, one.path)),
  );
  const flags = new Set(named.map((one) => ` --allow-path ${allowedPathText(one)}`));
  const what = [...(paths.length > 0 ? ['paths'] : []), ...(ports.length > 0 ? ['ports'] : [])].join(' and ');
  return `${command}${[...flags].join('')} allows its ${what}, and --privileged allows everything`;
}

/** `${PWD}` names the repository, which is at `top` only for the runner. */
export function checkHostPaths({ services }: Translation, top: string): void {
  refuse(
    services
      .filter(({ workload }) => hostPathsOf(workload).some(({ path }) => isWithin(path, top)))
      .map(({ name }) => `${name} mounts a directory of the repository, which no machine has; use a relative path`),
  );
}

export async function checkPodSecurity(
  client: ProjectClient,
  { services }: Translation,
  advice: (workload: KubeObject) => string,
): Promise<void> {
  for (const { name, workload } of services) {
    const { metadata, spec } = structuredClone(templateOf(workload)) ?? {};
    const listed = new Set(spec?.volumes?.map((volume) => volume.name));
    // The pods of a StatefulSet mount claims that its template does not list.
    for (const container of [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])])
      container.volumeMounts = (container.volumeMounts ?? []).filter((mount) => listed.has(mount.name));
    const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { ...metadata, name: 'check' }, spec };
    await client.validate(pod, client.namespace).catch((error: unknown) => {
      if (!(error instanceof ApiError) || error.code >= 429) throw error;
      // Only its text tells this refusal from that of a full quota, in which an update may make room.
      const start = error.message.indexOf('violates PodSecurity');
      if (start >= 0) refuse([`${name} ${error.message.slice(start)}; ${advice(workload)}`]);
    });
  }
}

/** A Service is at localhost with all its ports or with none, so a new port can close those that a proxy uses. */
export async function closingPorts(client: ProjectClient, draft: Translation, { existing }: Observed) {
  const texts: string[] = [];
  for (const wanted of objectsOf(draft).filter(isAtLocalhost)) {
    const live = existing.find((one) => identityOf(one) === identityOf(wanted));
    if (live && isAtLocalhost(live) && !isAtLocalhost(await client.apply(wanted, true)))
      texts.push(`${serviceOf(live)}: port ${portsOf(live).join(', ')} would no longer answer at localhost`);
  }
  return texts;
}
