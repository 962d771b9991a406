/**
 * `rewind --as`: starts a copy of a project in another namespace, on volumes with the data of a point. It is separated
 * from its original as the copy from a backup is, and replaces no object, so an interrupted run can be repeated.
 */
import { planCopy } from '../../../api/backups/copy-plan.js';
import { COPY_RECORD, copyRecordFor, readCopyRecord } from '../../../api/backups/copy-record.js';
import { planObjects } from '../../../api/backups/namespace-plan.js';
import { unboundClaim } from '../../../api/backups/restored-claims.js';
import type { KubeObject } from '../../../api/object.js';
import { ANNOTATION } from '../../../api/storage/claims.js';
import { pointSource, pointText, type RewindTarget } from '../../../api/storage/points.js';
import { trashIdOf } from '../../../api/storage/trash.js';
import type { ConfigMap, PersistentVolumeClaim } from '../../../api/types/core-v1.js';
import { printable } from '../../../base/printable.js';
import { resourceOf } from '../../translate/kinds.js';
import { containersOf, hasFinished } from '../plans/changes.js';
import { refuse } from '../environment.js';
import { isClaim, isWorkload, type ProjectClient } from '../project-client.js';
import { choosePoints } from '../plans/rewind-plan.js';
import { claimsIn, momentOf, readPoints, type Scope, type Wish } from './rewind.js';
import type { Session } from '../session.js';

export interface CopyRequest extends Scope {
  readonly to: Wish;
  readonly namespace: string;
  readonly dryRun?: true | undefined;
}

const RECORD = { kind: 'ConfigMap', metadata: { name: COPY_RECORD } };

/** Without a point, the claim gets an empty volume. */
function claimFor(original: PersistentVolumeClaim, target: RewindTarget | undefined, node: string | undefined) {
  const { metadata, spec } = unboundClaim(original, undefined);
  if (!target || node === undefined) return { ...original, metadata, spec };
  const annotations = { ...metadata.annotations, [ANNOTATION.selectedNode]: node };
  return { ...original, metadata: { ...metadata, annotations }, spec: { ...spec, dataSourceRef: pointSource(target) } };
}

/** The copy's claims must be new, or be those of an interrupted run. */
async function obstaclesIn(copy: ProjectClient, wanted: readonly KubeObject[], from: string): Promise<string[]> {
  const record = (await copy.find(RECORD)) as ConfigMap | undefined;
  const isCopy = record !== undefined && readCopyRecord(record).originals.at(-1) === from;
  for (const object of wanted) {
    const live = await copy.find(object);
    const isOther = isClaim(object) && live && trashIdOf(live as PersistentVolumeClaim) !== trashIdOf(object);
    if (live && (!isCopy || isOther))
      return [`the namespace ${copy.namespace} has ${object.kind} ${object.metadata.name} already; choose another`];
  }
  return [];
}

export async function rewindCopy({ client, report }: Session, request: CopyRequest): Promise<void> {
  const { namespace } = request;
  refuse(namespace === client.namespace ? ['the copy needs a namespace of its own'] : []);
  const { nowMs, claims: all } = await readPoints(client);
  const claims = claimsIn(client, all, request);
  const { targets, refusals, warnings } = choosePoints(claims, momentOf(request.to, nowMs), request.volumes.length > 0);
  refuse(refusals);
  const isWhole = request.volumes.length === 0 && !request.isNamespace;
  const originals = isWhole ? (await client.objects()).filter((one) => !isClaim(one) && !hasFinished(one)) : [];
  for (const { claim: name } of claims) {
    const claim = await client.find({ kind: 'PersistentVolumeClaim', metadata: { name } });
    if (claim) originals.push(claim);
  }
  const stored = originals.map((object) => ({ ...resourceOf(object), object }));
  const planned = planObjects(stored, { namespace: client.namespace, toNamespace: namespace }, (claim) => {
    const isIt = ({ uid }: { readonly uid: string }) => uid === claim.metadata.uid;
    return { object: claimFor(claim, targets.find(isIt), claims.find(isIt)?.node) };
  });
  const inherited = await client.find(RECORD);
  const record = copyRecordFor(
    [...originals, ...(inherited ? [inherited] : [])],
    { from: client.namespace, to: namespace },
    [],
  );
  const separated = planCopy(planned, record ? readCopyRecord(record).originals : [client.namespace]);
  const objects = separated.objects.map(({ object }) => object);
  const copy = client.inNamespace(namespace);
  const hasNamespace = await copy.hasNamespace();
  if (hasNamespace) refuse(await obstaclesIn(copy, objects, client.namespace));
  for (const { claim, toMs } of targets) report.progress(`copy volume ${claim} as it was at ${pointText(toMs)}\n`);
  for (const text of [...warnings.map((one) => one.replace('stays as it is', 'starts empty')), ...separated.warnings])
    report.warning(`Warning: ${printable(text)}\n`);
  if (request.dryRun) return;
  if (!hasNamespace) await copy.createNamespace();
  if (record) await copy.createOrFind(record);
  await client.copyImagesTo(
    namespace,
    originals.flatMap(containersOf).map(({ image = '' }) => image),
  );
  // No pod starts before its policies, settings and data are there.
  for (const object of objects.filter((one) => !isWorkload(one))) {
    const made = await copy.createOrFind(object);
    const from = isClaim(object) && targets.find(({ claim }) => claim === object.metadata.name);
    if (from && !(made as PersistentVolumeClaim | undefined)?.spec?.volumeName)
      await client.data('copy', { from, namespace, claim: from.claim });
  }
  for (const object of objects.filter(isWorkload)) await copy.createOrFind(object);
  const reach = isWhole ? `; reach it with -p ${printable(client.project)} -n ${namespace}` : '';
  report.progress(
    `The copy is in the namespace ${namespace}${reach}. To remove it, run skein delete namespace ${namespace}.\n`,
  );
}
