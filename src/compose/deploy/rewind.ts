/**
 * `rewind`: gives volumes the data of a point (ADR 84).
 *
 * | step | after an interruption |
 * |---|---|
 * | the points are chosen, and the user agrees | nothing has changed |
 * | the rewind is recorded, and the workloads stop | the next `rewind` goes on with the recorded one |
 * | each node rewinds its volumes | the same; `--undo` returns those that were rewound |
 * | that is recorded, the workloads start, and the record goes | the next `rewind` only starts them |
 */
import { pointText, type ClaimPoints, type DataOutcome, type NamespacePoints } from '../../api/storage/points.js';
import { printable } from '../../base/printable.js';
import { objectName } from '../translate/names.js';
import { claimsOf } from './changes.js';
import { DeployError, refuse, ReportedError } from './environment.js';
import { check } from './execute.js';
import { refuseUnfinished } from './import-marks.js';
import { planStop } from './lifecycle-plan.js';
import { withLock } from './lock.js';
import { observe, type Observed } from './observe.js';
import { isWorkload, type ProjectClient } from './project-client.js';
import { choosePoints, deployedMark, discardLines, pathWarnings, type Moment } from './rewind-plan.js';
import { forgetRewind, readRewind, unfinishedText, writeRewind, type RewindRecord } from './rewind-record.js';
import { findUsers, startUsers, stopUsers } from './rewind-users.js';
import type { Session } from './session.js';
import { readVersions } from './versions.js';

export interface Scope {
  /** None means all of the project. */
  readonly volumes: readonly string[];
  /** No project was named, so all claims of the namespace are meant. */
  readonly isNamespace?: boolean;
}

export interface Consent {
  readonly dryRun?: true | undefined;
  /** Rejects unless the user agrees to what has been reported. */
  readonly approve: (question: string) => Promise<void>;
}

/** A time, or a duration before now on the cluster's clock. */
export type Wish = { readonly atMs: number } | { readonly agoMs: number } | 'undo';

export interface RewindRequest extends Scope, Consent {
  /** Only an interrupted rewind needs none. */
  readonly to: Wish | undefined;
}

export async function readPoints(client: ProjectClient, withSizes = false): Promise<NamespacePoints> {
  const listed = await client.points(withSizes);
  if (!listed) throw new DeployError('points need a newer release of skein on the cluster');
  return listed;
}

/** A volume may be named as in the files. Claims that the project only mounts, as `external`, are not its own. */
export function claimsIn(client: ProjectClient, all: readonly ClaimPoints[], { volumes, isNamespace }: Scope) {
  const named = volumes.map((name) => all.find(({ claim }) => claim === name || claim === objectName(name)) ?? name);
  refuse(
    named.flatMap((one) => (typeof one === 'string' ? `the namespace ${client.namespace} has no volume ${one}` : [])),
  );
  if (volumes.length > 0) return all.filter((one) => named.includes(one));
  const own = all.filter(({ project }) => isNamespace || project === objectName(client.project));
  refuse(
    own.length > 0
      ? []
      : [`${isNamespace ? '' : `the project ${client.project} in `}the namespace ${client.namespace} has no volumes`],
  );
  return own;
}

export const momentOf = (wish: Wish, nowMs: number): Moment =>
  wish === 'undo' ? { type: 'undo' } : { type: 'time', atMs: 'atMs' in wish ? wish.atMs : nowMs - wish.agoMs };

/** Reports what a rewind would do, or throws its refusals. It writes nothing. */
export async function planRewind(
  session: Session,
  observed: Observed,
  scope: Scope,
  momentAt: (nowMs: number) => Moment,
): Promise<RewindRecord> {
  const { client, report } = session;
  refuseUnfinished(observed.claims);
  const { nowMs, claims: all } = await readPoints(client);
  const claims = claimsIn(client, all, scope);
  const isWhole = scope.volumes.length === 0;
  const { targets, refusals, warnings } = choosePoints(claims, momentAt(nowMs), !isWhole);
  refuse(refusals);
  const names = targets.map(({ claim }) => claim);
  const { services, others, refusals: obstacles } = await findUsers(client, observed, names, isWhole);
  refuse(obstacles);
  await check(session, planStop({ workloads: services, named: [] }), observed, { command: 'rewind' });
  for (const line of discardLines(targets, claims, nowMs)) report.progress(`${printable(line)}\n`);
  const workloads = isWhole ? observed.existing.filter(isWorkload) : [];
  const foreign = [...new Set(workloads.flatMap(claimsOf))].filter(
    (name) => !claims.some(({ claim }) => claim === name),
  );
  const short = claims.filter(({ claim, isShort }) => isShort && names.includes(claim));
  for (const text of [
    ...warnings,
    ...pathWarnings(workloads),
    ...foreign.map((name) => `the volume ${name} stays as it is: it is not the project's own`),
    ...short.map(({ claim, node }) => `node ${node} is short of room, and may soon erase today's data of ${claim}`),
  ])
    report.warning(`Warning about data: ${printable(text)}\n`);
  const mark = deployedMark((await readVersions(client))[0], observed.existing);
  return {
    atMs: nowMs,
    mark,
    targets,
    services: services.map(({ metadata }) => metadata.uid),
    others,
    isRewound: false,
  };
}

export const QUESTION = "The services stop meanwhile, and today's data goes to the trash.";

/** Leaves the volumes rewound, their users stopped, and the record in place. */
export async function rewindVolumes(session: Session, record: RewindRecord): Promise<RewindRecord> {
  const { client, report } = session;
  if (record.isRewound) return record;
  await writeRewind(client, record);
  await stopUsers(session, record);
  const { targets, atMs, mark: version } = record;
  const { failures, uncopied } = await client.data<DataOutcome>('rewind', { targets, atMs, version });
  if (failures.length > 0) {
    const lines = failures.map((text) => `cannot rewind ${printable(text)}`);
    throw new DeployError([...lines, `The services stay stopped: ${unfinishedText(record)}.`].join('\n'));
  }
  const rewound = { ...record, isRewound: true };
  await writeRewind(client, rewound);
  for (const { claim, toMs } of targets) report.progress(`volume ${printable(claim)}: rewound to ${pointText(toMs)}\n`);
  for (const claim of uncopied)
    report.warning(
      `Warning: until the copy of ${printable(claim)} has followed, the rewound data is on one machine only\n`,
    );
  return rewound;
}

/** A service that fails on the rewound data does not keep the rewind open. */
export async function finishRewind({ client, report }: Session, start: () => Promise<void>, undo: string) {
  const failure = await start().catch((error: unknown) => {
    if (!(error instanceof ReportedError)) throw error;
    return error;
  });
  await forgetRewind(client);
  report.progress(`${undo}\n`);
  if (failure) throw failure;
}

/** Returns the volumes that the interrupted rewind has reached, and starts what it has stopped. */
async function takenBack({ client, report }: Session, begun: RewindRecord): Promise<RewindRecord> {
  const { nowMs, claims: all } = await readPoints(client);
  const claims = all.filter((one) => begun.targets.some(({ uid }) => uid === one.uid));
  refuse(claims.flatMap(({ claim, isUnknown, refusal }) => (isUnknown ? `the volume ${claim}: ${refusal}` : [])));
  const targets = claims
    .filter(({ points }) => points.some(({ atMs }) => atMs === begun.atMs))
    .map(({ claim, uid }) => ({ claim, uid, toMs: begun.atMs }));
  report.progress('Taking back the rewind that was interrupted.\n');
  for (const line of discardLines(targets, claims, nowMs)) report.progress(`${printable(line)}\n`);
  const { services, others } = begun;
  return { atMs: nowMs, mark: '', targets, services, others, isUndo: true, isRewound: targets.length === 0 };
}

/** Reports the rewind that the command goes on with. */
export function resumed({ report }: Session, begun: RewindRecord): RewindRecord {
  report.progress('Finishing the rewind that was interrupted, to the points that it had chosen.\n');
  for (const { claim, toMs } of begun.isRewound ? [] : begun.targets)
    report.progress(`rewind volume ${printable(claim)} to ${pointText(toMs)}\n`);
  return begun;
}

async function choose(session: Session, { to, ...scope }: RewindRequest): Promise<RewindRecord> {
  const begun = await readRewind(session.client);
  if (begun && !begun.isUndo && to === 'undo') return takenBack(session, begun);
  if (begun?.version) refuse([unfinishedText(begun)]);
  if (begun) return resumed(session, begun);
  if (to === undefined) throw new DeployError('name the time with --to, such as --to 20m; see skein volume points');
  const planned = await planRewind(session, await observe(session.client), scope, (nowMs) => momentOf(to, nowMs));
  return { ...planned, isUndo: to === 'undo' };
}

async function carryOut(session: Session, request: RewindRequest): Promise<void> {
  const chosen = await choose(session, request);
  if (request.dryRun) return;
  await request.approve(QUESTION);
  const record = await rewindVolumes(session, chosen);
  const undo =
    record.targets.length > 0
      ? 'To get back the data that was replaced, run skein rewind --undo.'
      : 'No data was changed.';
  await finishRewind(session, () => startUsers(session, record), undo);
}

export const rewind = (session: Session, request: RewindRequest): Promise<void> =>
  request.dryRun ? carryOut(session, request) : withLock(session, 'rewind', (held) => carryOut(held, request));
