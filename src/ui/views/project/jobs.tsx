/** A project's scheduled jobs with their last runs. */
import type { JSX } from 'preact';
import type { Stored } from '../../../api/object.js';
import { STOPPED } from '../../../api/skein/compose-labels.js';
import { jobNameOf, manualRun, nextRunMs, OUTPUT, runsOf } from '../../../api/skein/scheduled-jobs.js';
import type { CronJob, Job } from '../../../api/types/batch-v1.js';
import { useApp, useObjects } from '../../app.js';
import { JOBS } from '../../kinds.js';
import { pathOf } from '../../model/kinds.js';
import { durationText, rfc3339, timeOfDay } from '../../model/time.js';
import { Dim, Facts, Link, LocalTime, State } from '../../parts/small.js';
import { useAllowed } from '../../parts/use-allowed.js';
import { placeOf } from '../../places.js';
import { Absence, loadOf, type Loaded } from '../../parts/absence.js';

const TONES = { queued: 'busy', running: 'busy', succeeded: 'good', failed: 'bad' } as const;

const outputText = (text: string) => text.replaceAll(/^\S{20,35}/gm, (time) => timeOfDay(time));

function ScheduledJob({
  cronJob,
  jobs,
  loaded,
}: {
  readonly cronJob: Stored<CronJob>;
  readonly jobs: readonly Stored<Job>[];
  readonly loaded: Loaded;
}): JSX.Element {
  const { api, clock, dialogue } = useApp();
  const {
    metadata: { namespace, annotations },
    spec,
  } = cronJob;
  const [name, runs, nextMs] = [jobNameOf(cronJob), runsOf(cronJob, jobs), nextRunMs(cronJob, clock.nowMs())];
  const mayRun = useAllowed('create', JOBS, namespace) && annotations?.[STOPPED] === undefined;
  const output = jobs.find(({ metadata }) => metadata.name === runs[0]?.name)?.metadata.annotations?.[OUTPUT];
  async function runNow(): Promise<void> {
    if (!(await dialogue.ask(`Run ${name} now?`, ['It begins after any run that is under way.'], 'Run now'))) return;
    const body = manualRun(cronJob, Math.round(clock.nowMs()).toString(36).slice(-5));
    await dialogue.act(`${name} runs`, () => api.request(pathOf(JOBS, namespace), { method: 'POST', body }));
  }
  const history = runs.map(({ name: run, state, startedMs, endedMs, message }) => (
    <div key={run}>
      <State tone={TONES[state]}>{state}</State>{' '}
      <Link to={placeOf({ kind: 'Job', namespace, name: run })}>
        <LocalTime at={rfc3339(startedMs)} />
      </Link>{' '}
      {endedMs === undefined ? undefined : <Dim>after {durationText(endedMs - startedMs)}</Dim>}{' '}
      {state === 'failed' && output !== undefined ? <Dim>{message}</Dim> : undefined}
    </div>
  ));
  return (
    <li class="card report">
      <div class="bar">
        <h2>{name}</h2>
        {mayRun ? (
          <button type="button" class="end" onClick={() => void runNow()}>
            Run now
          </button>
        ) : undefined}
      </div>
      <Facts
        of={[
          ['Schedule', `${spec?.schedule} (${spec?.timeZone ?? 'UTC'})`],
          ['Next run', nextMs === undefined ? 'It is stopped.' : <LocalTime at={rfc3339(nextMs)} />],
          ['Last runs', runs.length > 0 ? history : <Absence of={loaded}>None yet.</Absence>],
        ]}
      />
      {output ? <pre class="output">{outputText(output)}</pre> : undefined}
    </li>
  );
}

export function ProjectJobs({
  namespace,
  cronJobs,
}: {
  readonly namespace: string;
  readonly cronJobs: readonly Stored<CronJob>[];
}): JSX.Element {
  const jobs = useObjects(JOBS, { namespace });
  return (
    <ol aria-label="Scheduled jobs">
      {cronJobs.map((one) => (
        <ScheduledJob key={one.metadata.uid} cronJob={one} jobs={jobs.all.value} loaded={loadOf(jobs)} />
      ))}
    </ol>
  );
}
