/** A project's versions and points, as `skein history` and the dashboard show them. */
import type { ProjectHistory } from '../../../api/skein/project-commands.js';
import { versionMark, type ClaimPoints, type NamespacePoints } from '../../../api/storage/points.js';
import { objectName } from '../../translate/names.js';
import { choosePoints } from '../plans/rewind-plan.js';
import { endOf } from './version-choice.js';
import { hasWorked, type Entry } from './version-entry.js';

function hasDataOf(history: readonly Entry[], entry: Entry, claims: readonly ClaimPoints[]): boolean {
  const moment = hasWorked(entry) ? endOf(history, entry, versionMark(entry.time)) : undefined;
  return moment !== undefined && choosePoints(claims, moment, false).refusals.length === 0;
}

export function historyOf(
  name: string,
  history: readonly Entry[],
  listed: NamespacePoints | undefined,
): ProjectHistory {
  const claims = (listed?.claims ?? []).filter(({ project }) => project === objectName(name));
  const points = claims.flatMap(({ claim, points: own }) => own.map((point) => ({ ...point, claim })));
  const deployed = history.find(({ outcome }) => outcome !== 'Undone');
  return {
    versions: history.map((entry) => {
      const { number, time, outcome = 'Deployed', author, commit, subject, of, failure, changes, services } = entry;
      const facts = { isDeployed: entry === deployed, hasData: hasDataOf(history, entry, claims) };
      return { number, time, outcome, author, commit, subject, of, failure, changes, services, ...facts };
    }),
    points: [...Map.groupBy(points, ({ atMs }) => atMs).values()].flatMap(([first, ...rest]) =>
      first ? { atMs: first.atMs, cause: first.cause, volumes: [first, ...rest].map(({ claim }) => claim) } : [],
    ),
    notes: claims.flatMap(({ claim, refusal }) => (refusal ? `The volume ${claim} gets no points: ${refusal}.` : [])),
  };
}
