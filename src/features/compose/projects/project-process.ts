/** The process that runs one command for `feature.ts`. It reads no file of the project. */
import type { ProjectMessage, VersionSummary } from '../../../api/skein/project-commands.js';
import { systemClock } from '../../../base/clock.js';
import { errorText } from '../../../base/log.js';
import { systemRandom } from '../../../base/random.js';
import { HttpClient } from '../../../client/http-client.js';
import { containersOf } from '../../../compose/deploy/changes.js';
import { ReportedError, type Report } from '../../../compose/deploy/environment.js';
import { restart, start, stop } from '../../../compose/deploy/lifecycle.js';
import { isWorkload, ProjectClient } from '../../../compose/deploy/project-client.js';
import { rollback } from '../../../compose/deploy/rollback.js';
import type { Session } from '../../../compose/deploy/session.js';
import { isSameTemplate, readVersions } from '../../../compose/deploy/versions.js';
import type { Assignment } from './feature.js';

/** The default of the commands' `--timeout`. */
const TIMEOUT_MS = 5 * 60_000;

const send = (message: ProjectMessage, then?: () => void) => void process.send?.(message, () => then?.());

const report: Report = {
  progress: (text) => send({ type: 'progress', text }),
  warning: (text) => send({ type: 'warning', text }),
  failure: (error) => send({ type: 'failure', text: `${errorText(error)}\n` }),
};

async function versionsOf(client: ProjectClient): Promise<VersionSummary[]> {
  const versions = await readVersions(client);
  const live = (await client.running()).filter(isWorkload);
  const deployed = versions.find(({ services }) =>
    services.every(({ workload }) => live.some((one) => isSameTemplate(one, workload))),
  );
  return versions.map((version) => ({
    time: version.time,
    isDeployed: version === deployed,
    services: version.services.map(({ name, workload }) => ({
      name,
      images: containersOf(workload).map(({ image }) => String(image)),
    })),
  }));
}

async function carryOut({ namespace, project, command, isDryRun, ...access }: Assignment): Promise<void> {
  const clock = systemClock;
  // Every peer's certificate has this name, whichever address it listens on.
  const http = new HttpClient({ clock }, { ...access, serverName: 'kubernetes', userAgent: 'skein-dashboard' });
  const client = new ProjectClient(http, clock, project, namespace);
  const owner = { id: 'dashboard', hasEnded: () => false };
  const session: Session = { client, clock, random: systemRandom, report, owner, timeoutMs: TIMEOUT_MS };
  const options = isDryRun ? { dryRun: true as const } : {};
  if (command === 'versions') return send({ type: 'versions', versions: await versionsOf(client) });
  if (command === 'rollback') return rollback(session, options);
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
