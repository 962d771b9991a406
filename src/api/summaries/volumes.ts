/** Each claim with its machine, copies and backup, for `skein volume list` and the dashboard. Pure. */
import { compareText } from '../../base/text-order.js';
import { claimClassifier, type ClaimData } from '../backups/contents.js';
import type { BackupHealth } from '../backups/summary.js';
import { PROJECT_LABEL } from '../skein/compose-labels.js';
import { keyOf, type Stored } from '../object.js';
import { isReady } from '../readiness.js';
import {
  boundVolumeOf,
  capacityOf,
  claimNamesOf,
  DAMAGED,
  grantedOf,
  NEARLY_FULL,
  READ_ONLY,
  requestOf,
} from '../storage/claims.js';
import { copyStateOf, ownerLeaseOf, type CopyState } from '../storage/current-copies.js';
import type { Lease } from '../types/coordination-v1.js';
import type { Node, PersistentVolume, PersistentVolumeClaim, Pod } from '../types/core-v1.js';
import type { Tone } from './workload-state.js';

/** A list is undefined if the user may not read it. What follows from it is then unknown, not absent. */
export interface VolumeSources {
  readonly claims: readonly Stored<PersistentVolumeClaim>[];
  readonly pods: readonly Stored<Pod>[] | undefined;
  readonly volumes: readonly Stored<PersistentVolume>[] | undefined;
  /** Those of kube-system. */
  readonly leases: readonly Lease[] | undefined;
  readonly nodes: readonly Node[] | undefined;
  readonly schedules: readonly BackupHealth[] | undefined;
}

export interface Copy {
  readonly node: string;
  readonly isCurrent: boolean;
  /** The copy has all that was written before then. Unknown after a handover, and with an older writer. */
  readonly copiedAtMs: number | undefined;
}

export interface VolumeSummary {
  /** Of the claim. A retained volume keeps those of its former claim. */
  readonly namespace: string;
  readonly name: string;
  readonly hasClaim: boolean;
  readonly project: string | undefined;
  readonly volume: string | undefined;
  readonly storageClass: string | undefined;
  readonly state: string;
  readonly tone: Tone;
  readonly sizeBytes: number;
  /** The node with the newest data, or else that of a pod. */
  readonly node: string | undefined;
  readonly pods: readonly string[];
  /** On other nodes. Undefined if unknown, as for the volumes of other drivers. */
  readonly copies: readonly Copy[] | undefined;
  /** When the newest complete backup with its data began, or why there is none. */
  readonly backup: { readonly time: string } | 'none' | 'excluded' | undefined;
}

type State = Pick<VolumeSummary, 'state' | 'tone'>;

function stateOf({ metadata, status }: PersistentVolumeClaim, copies: CopyState | undefined, isDown: boolean): State {
  const has = (type: string) => status?.conditions?.some((one) => one.type === type && one.status === 'True');
  if (status?.phase === 'Lost') return { state: 'Lost', tone: 'bad' };
  if (isDown) return { state: 'Node down', tone: 'bad' };
  if (has(DAMAGED)) return { state: 'Damaged', tone: 'bad' };
  if (has(READ_ONLY)) return { state: 'Read-only', tone: 'bad' };
  if (metadata.deletionTimestamp) return { state: 'Terminating', tone: 'busy' };
  if (status?.phase !== 'Bound') return { state: 'Pending', tone: 'idle' };
  if (has(NEARLY_FULL)) return { state: 'Nearly full', tone: 'busy' };
  if (copies?.isReplicated && copies.current.length === 0) return { state: 'Not copied', tone: 'busy' };
  return { state: 'Bound', tone: 'good' };
}

const copiesIn = ({ current, outdated, copiedAtMs, isIdle }: CopyState): Copy[] => [
  ...current.map((node) => ({ node, isCurrent: true, copiedAtMs: isIdle ? undefined : copiedAtMs.get(node) })),
  ...outdated.map((node) => ({ node, isCurrent: false, copiedAtMs: copiedAtMs.get(node) })),
];

/** Gives the newest complete backup that is not known to have skipped a claim. */
function lastBackupFinder(schedules: readonly BackupHealth[]): (claim: string) => BackupHealth | undefined {
  const newestFirst = schedules
    .toSorted((a, b) => compareText(b.lastGoodTime ?? '', a.lastGoodTime ?? ''))
    .map((health) => ({ health, skipped: new Set(health.lastGoodSkipped?.claims) }));
  return (claim) => newestFirst.find(({ skipped }) => !skipped.has(claim))?.health;
}

/** A complete backup has every other claim that was bound when it began. */
function backupOf(data: ClaimData, created: readonly (string | undefined)[], last: BackupHealth | undefined) {
  const time = last?.lastGoodTime;
  if (data === 'skipped' || data === 'transient' || data === 'foreign') return 'excluded';
  if (data !== 'saved' || time === undefined) return 'none';
  if (last?.lastGoodSkipped?.isPartial) return undefined;
  return created.every((one = '') => Date.parse(one) < Date.parse(time)) ? { time } : 'none';
}

function podsByClaim(pods: readonly Stored<Pod>[]) {
  const uses = pods
    .filter(({ status }) => status?.phase !== 'Succeeded' && status?.phase !== 'Failed')
    .flatMap((pod) => [...new Set(claimNamesOf(pod))].map((claim) => ({ claim, pod })));
  return Map.groupBy(uses, ({ claim, pod }) => `${pod.metadata.namespace}/${claim}`);
}

const retained = (volume: PersistentVolume, copies: CopyState | undefined): VolumeSummary => ({
  namespace: volume.spec?.claimRef?.namespace ?? '',
  name: volume.spec?.claimRef?.name ?? '',
  hasClaim: false,
  project: undefined,
  volume: volume.metadata.name,
  storageClass: volume.spec?.storageClassName,
  state: 'Released',
  tone: 'idle',
  sizeBytes: capacityOf(volume).value,
  node: copies?.writer,
  pods: [],
  copies: copies && copiesIn(copies),
  backup: 'excluded',
});

/** The claims, and the volumes that have outlived theirs, in one namespace or in all. Sorted by namespace and name. */
export function volumeSummaries(sources: VolumeSources, only = ''): VolumeSummary[] {
  const { claims, pods = [], volumes, leases, nodes, schedules } = sources;
  const volumeNamed = new Map(volumes?.map((one) => [one.metadata.name, one]));
  const leaseNamed = new Map(leases?.map((one) => [one.metadata.name, one]));
  const ready = new Set(nodes?.filter(isReady).map(({ metadata }) => metadata.name));
  const copiesOf = (volume: Stored<PersistentVolume>) =>
    leases && nodes && copyStateOf(volume, ownerLeaseOf(volume.metadata.name, leaseNamed), (node) => ready.has(node));
  const users = podsByClaim(pods);
  const dataOf = claimClassifier(volumes ?? []);
  const lastBackupOf = lastBackupFinder(schedules ?? []);
  const claimed = claims.map((claim): VolumeSummary => {
    const { namespace, name, labels, creationTimestamp } = claim.metadata;
    const volume = boundVolumeOf(claim, (one) => volumeNamed.get(one));
    const copies = volume && copiesOf(volume);
    const using = (users.get(keyOf(claim)) ?? []).map(({ pod }) => pod);
    return {
      namespace,
      name,
      hasClaim: true,
      project: labels?.[PROJECT_LABEL],
      volume: claim.spec?.volumeName,
      storageClass: claim.spec?.storageClassName,
      ...stateOf(claim, copies, copies !== undefined && !ready.has(copies.writer)),
      sizeBytes: grantedOf(claim).value || requestOf(claim).value,
      node: copies?.writer ?? using.map(({ spec }) => spec?.nodeName).find(Boolean),
      pods: using.map(({ metadata }) => metadata.name),
      copies: copies && copiesIn(copies),
      backup:
        volumes &&
        schedules &&
        backupOf(dataOf(claim), [creationTimestamp, volume?.metadata.creationTimestamp], lastBackupOf(keyOf(claim))),
    };
  });
  const released = (volumes ?? []).filter(({ status }) => status?.phase === 'Released');
  return [...claimed, ...released.map((volume) => retained(volume, copiesOf(volume)))]
    .filter(({ namespace }) => only === '' || namespace === only)
    .sort((a, b) => compareText(a.namespace, b.namespace) || compareText(a.name, b.name));
}

export function copiesText({ copies }: Pick<VolumeSummary, 'copies'>, ageOf: (timeMs: number) => string): string {
  if (!copies) return '-';
  const texts = copies.map(({ node, isCurrent, copiedAtMs }) => {
    if (copiedAtMs === undefined) return `${node} (${isCurrent ? 'current' : 'outdated'})`;
    return `${node} (${isCurrent ? '' : 'outdated, '}${ageOf(copiedAtMs)} old)`;
  });
  return texts.join(', ') || 'none';
}
