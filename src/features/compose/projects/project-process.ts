/** The process that runs one command for `feature.ts`. It reads no file of the project. */
import type { ProjectMessage } from '../../../api/skein/project-commands.js';
import { versionMark } from '../../../api/storage/points.js';
import { systemClock } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import { systemRandom } from '../../../base/random.js';
import { HttpClient } from '../../../client/http-client.js';
import { containersOf } from '../../../compose/deploy/changes.js';
import { ReportedError, type Report } from '../../../compose/deploy/environment.js';
import { restart, start, stop } from '../../../compose/deploy/lifecycle.js';
import { isWorkload, ProjectClient } from '../../../compose/deploy/project-client.js';
import { rewind } from '../../../compose/deploy/rewind.js';
import { rollback } from '../../../compose/deploy/rollback.js';
import type { Session } from '../../../compose/deploy/session.js';
import { isSameTemplate, readVersions } from '../../../compose/deploy/versions.js';
import { objectName } from '../../../compose/translate/names.js';
import type { Assignment } from './feature.js';

/** The default of the commands' `--timeout`. */
const TIMEOUT_MS = 5 * 60_000;

const send = (message: ProjectMessage, then?: () => void) => void process.send?.(message, () => then?.());

const report: Report = {
  progress: (text) => send({ type: 'progress', text }),
  warning: (text) => send({ type: 'warning', text }),
  failure: (error) => send({ type: 'failure', text: `${errorText(error)}\n` }),
};

async function historyOf(client: ProjectClient): Promise<ProjectMessage> {
  const versions = await readVersions(client);
  const live = (await client.running()).filter(isWorkload);
  const deployed = versions.find(({ services }) =>
    services.every(({ workload }) => live.some((one) => isSameTemplate(one, workload))),
  );
  const claims = ((await client.points())?.claims ?? []).filter(
    ({ project }) => project === objectName(client.project),
  );
  const points = claims.flatMap(({ claim, points: own }) => own.map((point) => ({ ...point, claim })));
  const earlier = versions.find((one) => one !== deployed);
  return {
    type: 'versions',
    versions: versions.map((version) => ({
      time: version.time,
      isDeployed: version === deployed,
      hasData: version === earlier && points.some((one) => one.version === versionMark(version.time)),
      services: version.services.map(({ name, workload }) => ({
        name,
        images: containersOf(workload).map(({ image }) => String(image)),
      })),
    })),
    points: [...Map.groupBy(points, ({ atMs }) => String(atMs)).values()].flatMap(([first, ...rest]) =>
      first ? { atMs: first.atMs, cause: first.cause, volumes: [first, ...rest].map(({ claim }) => claim) } : [],
    ),
    notes: claims.flatMap(({ claim, refusal }) => (refusal ? `The volume ${claim} gets no points: ${refusal}.` : [])),
  };
}

async function carryOut({ namespace, project, command, isDryRun, toMs = 0, ...access }: Assignment): Promise<void> {
  const clock = systemClock;
  // Every peer's certificate has this name, whichever address it listens on.
  const http = new HttpClient({ clock }, { ...access, serverName: 'kubernetes', userAgent: 'skein-dashboard' });
  const client = new ProjectClient(http, clock, project, namespace);
  const owner = { id: 'dashboard', hasEnded: () => false };
  const session: Session = { client, clock, random: systemRandom, report, owner, timeoutMs: TIMEOUT_MS };
  const options = isDryRun ? { dryRun: true as const } : {};
  if (command === 'versions') return send(await historyOf(client));
  if (command === 'rollback') return rollback(session, options);
  // The user has agreed to the dry run.
  const approve = () => Promise.resolve();
  if (command === 'rollbackData') return rollback(session, { ...options, approveData: approve });
  if (command === 'rewind') return rewind(session, { ...options, volumes: [], to: { atMs: toMs }, approve });
  return { restart, start, stop }[command](session, { ...options, services: [], source: undefined, isByName: true });
}

const end = (ok: boolean) => send({ type: 'end', ok }, () => process.exit());

process.once('disconnect', () => process.exit());
process.once('message', (assignment: Assignment) => {
  carryOut(assignment).then(
    () => end(true),
    (error: unknown) => {
      if (!(error instanceof ReportedError)) report.failure(error);
      end(false);
    },
  );
});
