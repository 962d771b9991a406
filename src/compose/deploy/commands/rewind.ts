/** `rewind`: chooses the points, and has the user agree. `operation/rewinding.ts` carries it out. */
import { type ClaimPoints, type NamespacePoints } from '../../../api/storage/points.js';
import { printable } from '../../../base/printable.js';
import { objectName } from '../../translate/names.js';
import { claimsOf } from '../plans/changes.js';
import { DeployError, refuse } from '../environment.js';
import { check } from '../operation/execute.js';
import { refuseUnfinished } from '../observation/import-marks.js';
import { planStop } from '../plans/lifecycle-plan.js';
import { observe, type Observed } from '../observation/observe.js';
import { isWorkload, type ProjectClient } from '../project-client.js';
import { choosePoints, deployedMark, discardLines, pathWarnings, type Moment } from '../plans/rewind-plan.js';
import { findUsers } from '../operation/rewind-users.js';
import type { Session } from '../session.js';
import { lastVersion } from '../versions/versions.js';
import type { RewindWork } from '../operation/order.js';
import { operate } from '../operation/submit.js';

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

/** A time, a duration before now on the cluster's clock, or exactly one point. */
export type Wish = { readonly pointMs: number } | { readonly atMs: number } | { readonly agoMs: number } | 'undo';

export interface RewindRequest extends Scope, Consent {
  readonly to: Wish;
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

export function momentOf(wish: Wish, nowMs: number): Moment {
  if (wish === 'undo') return { type: 'undo' };
  if ('pointMs' in wish) return { type: 'point', atMs: wish.pointMs };
  return { type: 'time', atMs: 'atMs' in wish ? wish.atMs : nowMs - wish.agoMs };
}

/** Reports what a rewind would do, or throws its refusals. It writes nothing. */
export async function planRewind(
  session: Session,
  observed: Observed,
  scope: Scope,
  momentAt: (nowMs: number) => Moment,
): Promise<RewindWork> {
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
  const mark = deployedMark(await lastVersion(client), observed.existing);
  return {
    type: 'rewind',
    atMs: nowMs,
    mark,
    targets,
    services: services.map(({ metadata }) => metadata.uid),
    others,
  };
}

export const QUESTION = "The services stop meanwhile, and today's data goes to the trash.";

export async function rewind(session: Session, { to, dryRun, approve, ...scope }: RewindRequest): Promise<void> {
  const plan = async () => planRewind(session, await observe(session.client), scope, (nowMs) => momentOf(to, nowMs));
  if (dryRun) await plan();
  else
    await operate(session, 'rewind', async () => {
      const work = await plan();
      await approve(QUESTION);
      return work;
    });
}
