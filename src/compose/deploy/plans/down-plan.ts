/** The plan of `down`. Pure. */
import type { KubeObject, Stored } from '../../../api/object.js';
import type { Project } from '../../read/project.js';
import { child, isItems, textAt } from '../../read/tree.js';
import { DIRECTORY_ANNOTATION, ONE_OFF_LABEL } from '../../translate/names.js';
import { identityOf } from '../../translate/translate.js';
import { anonymousClaimOf } from '../../translate/unnamed-volumes.js';
import { claimsOf, containersOf, isData, serviceOf } from './changes.js';
import { stopOrder } from './lifecycle-plan.js';
import type { Observed } from '../observation/observe.js';
import { keysOf, originOf } from './origins.js';
import { foreignWorkloads, orphanWarning, volumesIn } from './orphans.js';
import { EMPTY_PLAN, removal, type Operation, type Plan } from './plan.js';
import { isClaim, isWorkload } from '../project-client.js';

export interface DownRequest {
  /** Absent if only the project's name is known. */
  readonly project?: Project | undefined;
  /** The workloads that the user has named; none means all. */
  readonly named: readonly Stored[];
  readonly volumes?: boolean | undefined;
  readonly removeOrphans?: boolean | undefined;
}

/** Why Docker would keep the data of this claim at `down --volumes`, if it would. */
export function reasonToKeep(claim: Stored, project: Project | undefined, leaving: readonly KubeObject[]) {
  const { name, annotations } = claim.metadata;
  const volume = project && volumesIn(project).find((one) => one.claim === name);
  if (annotations?.[DIRECTORY_ANNOTATION]) return `it is the directory ${annotations[DIRECTORY_ANNOTATION]}`;
  if (volume?.isExternal ?? originOf(claim)?.isExternal) return 'it is external';
  // After a restore from the trash, only the name shows that.
  if (!volume && !originOf(claim) && /-[0-9a-f]{10}$/.test(name)) return 'it is a directory of the project';
  if (!project) return undefined;
  const services = child(project.model, 'services');
  const isMounted = keysOf(services).some((key) => {
    const mounts = child(child(services, key), 'volumes')?.value;
    return isItems(mounts) && mounts.some((mount) => textAt(mount, 'source') === volume?.key);
  });
  const owners = [...keysOf(services), ...leaving.flatMap(containersOf).map((one) => one.name)];
  const isOwnerOf = (key: string) => anonymousClaimOf({ key }) === name;
  const isAnonymous = owners.some(isOwnerOf) && ![...project.disabled.keys()].some(isOwnerOf);
  return isMounted || isAnonymous ? undefined : 'no enabled service of these files has it';
}

const announced = (objects: readonly Stored[]): Operation[] => [
  ...removal(objects),
  ...objects
    .filter((one) => !isData(one))
    .map((one): Operation => ({ type: 'say', text: `${identityOf(one)} deleted` })),
];

export function planDown({ existing, machines }: Observed, request: DownRequest): Plan {
  const { project, named, volumes } = request;
  const workloads = existing.filter(isWorkload);
  const foreign = project && !request.removeOrphans && named.length === 0 ? foreignWorkloads(project, existing) : [];
  const leaving = named.length > 0 ? named : workloads.filter((one) => !foreign.includes(one));
  const staying = workloads.filter((one) => !leaving.includes(one));
  const kept = new Set(staying.flatMap(containersOf).map(({ name }) => name));
  const oneOffs = machines.pods.filter(
    ({ metadata, spec }) =>
      metadata.labels?.[ONE_OFF_LABEL] && named.length === 0 && !kept.has(spec?.containers[0]?.name ?? ''),
  );
  const claims = existing
    .filter(isClaim)
    .map((claim) => ({ claim, name: claim.metadata.name }))
    .filter(({ name }) => named.length === 0 || named.flatMap(claimsOf).includes(name))
    .map(({ claim, name }) => {
      const user = staying.find((one) => claimsOf(one).includes(name));
      return { claim, name, user, reason: user ? `${serviceOf(user)} uses it` : reasonToKeep(claim, project, leaving) };
    });
  const deletable = claims.filter(({ reason }) => reason === undefined);
  const lines = claims.flatMap(({ claim, name, user, reason }) => {
    const advice = user ? '' : ` Delete it with skein delete pvc ${name} -n ${claim.metadata.namespace}.`;
    return reason ? [`Volume ${name} kept: ${reason}.${advice}`] : [];
  });
  if (!volumes && deletable.length > 0)
    lines.push(`Volumes kept: ${deletable.map(({ name }) => name).join(', ')}. Delete them with skein down --volumes.`);
  // Pods keep their names, files and NetworkPolicies until they have stopped.
  const groups = [
    oneOffs,
    ...stopOrder(leaving, project),
    existing.filter((one) => !isWorkload(one) && !isClaim(one) && !kept.has(serviceOf(one))),
    volumes ? deletable.map(({ claim }) => claim) : [],
  ];
  return {
    ...EMPTY_PLAN,
    // The pods of a service that is not tied to a machine are the only record of where its host paths are.
    before: [{ type: 'record-homes', homes: [] }, { type: 'record-choices' }, ...groups.flatMap(announced)],
    after: lines.map((text) => ({ type: 'say', text })),
    warnings: foreign.map(orphanWarning),
  };
}
