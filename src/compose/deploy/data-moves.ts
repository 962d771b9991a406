/**
 * Gives a claim to the data that a container of an early release has outside any. The service stops, its node puts the
 * data into the trash, and that entry becomes the claim. A note on the stopped workload lets the next `up` finish an
 * interrupted move.
 */
import * as z from 'zod';
import { isForbidden } from '../../api/errors.js';
import type { KubeObject } from '../../api/object.js';
import { ANNOTATION } from '../../api/storage/claims.js';
import { anonymousClaimName, anonymousDirectory, containerDataPrefix } from '../../api/storage/container-data.js';
import { trashIdOf, trashSource } from '../../api/storage/trash.js';
import type { PersistentVolumeClaim } from '../../api/types/core-v1.js';
import { printable } from '../../base/printable.js';
import { DEFAULT_STORAGE_CLASS, REPLICATED_STORAGE_CLASSES } from '../translate/claims.js';
import { IMAGE_VOLUMES_ANNOTATION, parseNote } from '../translate/names.js';
import type { Translation } from '../translate/translate.js';
import { containersOf, serviceOf } from './changes.js';
import { heldServices, reachesTrash, runningPods } from './container-data.js';
import type { Observed } from './observe.js';
import { annotated, originOf } from './origins.js';
import type { DataMove, Operation, Plan } from './plan.js';
import { isClaim, isWorkload, unless, type ProjectClient } from './project-client.js';
import type { Session } from './session.js';

const MOVING = 'compose.skein.dev/moving-data';
const noteSchema = z.object({ node: z.string(), pod: z.string(), paths: z.array(z.string()) });

/** The moves that `translation` needs, and that this user may make. */
export async function findMoves(
  client: ProjectClient,
  translation: Translation,
  observed: Observed,
): Promise<DataMove[]> {
  const { existing, machines, claims } = observed;
  const held = heldServices(translation, existing, machines.pods);
  const moves: DataMove[] = [];
  for (const service of translation.services) {
    const workload = existing.find((one) => isWorkload(one) && serviceOf(one) === serviceOf(service.workload));
    if (!workload || workload.kind === 'DaemonSet' || containersOf(workload).length > 1) continue;
    const claim = anonymousClaimName(service.name);
    const live = claims.find(({ metadata }) => metadata.name === claim);
    const begun = noteSchema.safeParse(parseNote(workload.metadata.annotations?.[MOVING])).data;
    const [pod, second] = runningPods(serviceOf(workload), machines.pods);
    // A pod that was started since has nothing of the noted one's data.
    if (begun) {
      const isWaiting = !live || (trashIdOf(live) && !live.spec?.volumeName);
      if (isWaiting && !originOf(workload)) moves.push({ ...begun, service: service.name, workload, claim });
      continue;
    }
    const paths = held.find((one) => one.service === service)?.paths ?? [];
    const node = pod?.spec?.nodeName;
    const isMounted = paths.length > 0 && paths.every((path) => service.unnamedPaths.includes(path));
    if (!node || second || live || !isMounted || !reachesTrash(serviceOf(workload), observed)) continue;
    if (await client.trashOf(node).catch(unless(isForbidden)))
      moves.push({ node, pod: pod.metadata.uid, paths, service: service.name, workload, claim });
  }
  return moves;
}

/** The claims as they will be, so that the translation mounts each path where the node puts it. */
export function claimsAfter(
  moves: readonly DataMove[],
  draft: Translation,
  { claims }: Observed,
): PersistentVolumeClaim[] {
  const added = moves
    .filter(({ claim }) => !claims.some(({ metadata }) => metadata.name === claim))
    .map(({ claim, service, paths }): PersistentVolumeClaim => {
      const volumes = paths.map((path) => ({ service, path, directory: anonymousDirectory(path) }));
      const { spec } =
        (draft.claims.find(({ object }) => object.metadata.name === claim) ?? draft.claims[0])?.object ?? {};
      const metadata = { name: claim, annotations: { [IMAGE_VOLUMES_ANNOTATION]: JSON.stringify(volumes) } };
      const usual = { storageClassName: DEFAULT_STORAGE_CLASS, resources: { requests: { storage: '10Gi' } } };
      return { metadata, spec: { ...usual, ...spec, dataSourceRef: trashSource(claim) } };
    });
  return [...claims, ...added];
}

/** The moves come first, and create their claims themselves. */
export function withMoves(plan: Plan, moves: readonly DataMove[]): Plan {
  const first = moves.flatMap((move): Operation[] => {
    const { workload, node, pod, paths } = move;
    const object = plan.claims.find((one) => one.object.metadata.name === move.claim)?.object;
    if (!object) return [];
    const metadata = { annotations: { [MOVING]: JSON.stringify({ node, pod, paths }) } };
    const spec = workload.kind === 'Job' ? { suspend: true } : { replicas: 0 };
    return [
      {
        type: 'say',
        text: `${move.service}: moving ${paths.join(', ')} from its container into the volume ${move.claim}`,
      },
      { type: 'patch', object: workload, patch: { metadata, spec } },
      { type: 'await-stop', workloads: [workload] },
      { type: 'restore-claim', object, move },
    ];
  });
  const isMoved = (object: KubeObject) => isClaim(object) && moves.some(({ claim }) => claim === object.metadata.name);
  const [homes, rest] = [
    plan.before.filter(({ type }) => type === 'record-homes'),
    plan.before.filter(({ type }) => type !== 'record-homes'),
  ];
  return {
    ...plan,
    before: [...homes, ...first, ...rest.filter((one) => one.type !== 'apply' || !isMoved(one.object))],
  };
}

/** Without an entry, the container had no files, or an earlier run has restored it. */
export async function restoreClaim(
  { client, report }: Session,
  wanted: PersistentVolumeClaim,
  move: DataMove,
): Promise<void> {
  const prefix = containerDataPrefix(move.pod, serviceOf(move.workload));
  const [entry] = (await client.trashOf(move.node))
    .filter(({ volume, claim }) => volume.startsWith(prefix) && claim?.namespace === client.namespace)
    .toSorted((a, b) => Number(b.volume.slice(prefix.length)) - Number(a.volume.slice(prefix.length)));
  const live = (await client.find(wanted)) as PersistentVolumeClaim | undefined;
  if (!entry && !live)
    report.warning(printable(`Warning: ${move.node} has kept no files of ${move.service}, so it starts empty`) + '\n');
  if (!entry) {
    if (!live) await client.apply(wanted);
    return;
  }
  if (live && trashIdOf(live) !== entry.id) return;
  const { storageClass = '', capacity = '' } = entry.claim ?? {};
  const storageClassName = REPLICATED_STORAGE_CLASSES.has(wanted.spec?.storageClassName ?? '')
    ? storageClass
    : 'skein-local';
  const spec = {
    ...wanted.spec,
    storageClassName,
    resources: { requests: { storage: capacity } },
    dataSourceRef: trashSource(entry.id),
  };
  await client.createOrFind({ ...annotated(wanted, ANNOTATION.selectedNode, move.node), spec });
  await client.restore(move.node, entry.id, move.claim);
}
