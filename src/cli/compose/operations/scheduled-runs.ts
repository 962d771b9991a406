/** The runs of a project's scheduled jobs, for `ps`, `logs` and `run`. */
import { isForbidden } from '../../../api/errors.js';
import type { KubeObject, Stored } from '../../../api/object.js';
import { CRONJOBS, JOBS } from '../../../api/resource.js';
import { PROJECT_LABEL, STOPPED } from '../../../api/skein/compose-labels.js';
import {
  isInService,
  jobNameOf,
  nextRunMs,
  OUTPUT,
  runOf,
  runsOf,
  manualRun,
  type JobRun,
} from '../../../api/skein/scheduled-jobs.js';
import type { CronJob, Job } from '../../../api/types/batch-v1.js';
import { safeSuffix, systemRandom } from '../../../base/random.js';
import { exitText, statusOf, waitingText } from '../../../compose/deploy/operation/progress.js';
import { serviceOf } from '../../../compose/deploy/plans/changes.js';
import { unless } from '../../../compose/deploy/project-client.js';
import { objectName } from '../../../compose/translate/names.js';
import type { CliContext } from '../../context.js';
import { shortDuration } from '../../duration.js';
import { CliError, SilentExit } from '../../failure.js';
import { mergedLines, printPaced, type LogLine } from '../../merged-logs.js';
import { localText } from '../../moment.js';
import { columns } from '../../printers/columns.js';
import { printable } from '../../printers/printable.js';
import type { ProjectFlags } from '../project-flags.js';
import { openProject, projectHere, type DeployedProject } from './deployed.js';
import { child } from '../../../compose/read/tree.js';

const POLL_MS = 500;
const JOB_LABEL = 'batch.kubernetes.io/job-name';

const ofProject = ({ client }: DeployedProject) => ({
  namespace: client.namespace,
  labelSelector: `${PROJECT_LABEL}=${objectName(client.project)}`,
});

export async function jobsOf(project: DeployedProject): Promise<readonly Stored<Job>[]> {
  return (await project.http.list(JOBS, ofProject(project)).catch(unless(isForbidden)))?.items ?? [];
}

/** What a command inside a service has printed. It counts among the service's lines. */
export function outputOf(job: Job): LogLine[] {
  const source = { pod: jobNameOf(job).split('/').at(-1) ?? '', container: serviceOf(job), missingNode: undefined };
  return (job.metadata.annotations?.[OUTPUT] ?? '').split('\n').flatMap((line) => {
    const [time = ''] = line.split(' ', 1);
    return line === '' ? [] : { ...source, time, text: line.slice(time.length + 1) };
  });
}

function lastText(run: JobRun | undefined, nowMs: number): string {
  if (!run) return '-';
  if (run.endedMs === undefined) return `${run.state} for ${shortDuration(nowMs - run.startedMs)}`;
  return `${run.state} ${shortDuration(nowMs - run.endedMs)} ago, after ${shortDuration(run.endedMs - run.startedMs)}`;
}

/** The table below that of `ps`; empty if these services, or all, have no scheduled job. */
export async function scheduleTable(
  project: DeployedProject,
  objects: readonly KubeObject[],
  services: readonly string[],
  nowMs: number,
): Promise<string> {
  const own = (objects.filter(({ kind }) => kind === CRONJOBS.kind) as CronJob[]).filter(
    (one) => services.length === 0 || services.map(objectName).includes(serviceOf(one)),
  );
  if (own.length === 0) return '';
  const jobs = await jobsOf(project);
  const rows = own.map((one) => {
    const [nextMs, runs] = [nextRunMs(one, nowMs), runsOf(one, jobs)];
    return [
      jobNameOf(one),
      `${one.spec?.schedule} ${one.spec?.timeZone ?? 'UTC'}`,
      lastText(runs.find(({ state }) => state === 'running') ?? runs[0], nowMs),
      nextMs === undefined ? 'stopped' : `${localText(nextMs)}, in ${shortDuration(nextMs - nowMs)}`,
    ];
  });
  return `\n${columns([['JOB', 'SCHEDULE', 'LAST RUN', 'NEXT RUN'], ...rows])}`;
}

/** Undefined if no such job is deployed, or the service of that name is stopped. */
async function scheduledJob(project: DeployedProject, name: string): Promise<Stored<CronJob> | undefined> {
  const { items } = await project.http.list(CRONJOBS, ofProject(project));
  const partsOf = (text: string) => text.split('/').map(objectName).join('/');
  const found = items.find((one) => partsOf(jobNameOf(one)) === partsOf(name));
  return found?.metadata.annotations?.[STOPPED] === undefined ? found : undefined;
}

/** Prints the run's output and what it waits for, and resolves with its exit code. */
async function follow(project: DeployedProject, made: Stored<Job>, isCommand: boolean, context: CliContext) {
  const { namespace, name } = made.metadata;
  const selection = { namespace, labelSelector: `${JOB_LABEL}=${name}` };
  let [shown, said] = ['', ''];
  for (let round = 0; ; round++) {
    const job = (await project.client.find(made)) as Job | undefined;
    if (!job) throw new CliError('the run was ended, because the service has stopped');
    const { state, message = '' } = runOf(job);
    const pod = (await project.client.pods()).findLast(({ metadata }) => metadata.labels?.[JOB_LABEL] === name);
    const batches = isCommand
      ? [outputOf(job)]
      : mergedLines(project.http, { ...selection, sinceTime: shown || undefined });
    const before = shown;
    for await (const batch of batches) {
      const lines = batch.filter(({ time, missingNode }) => missingNode === undefined && time > before);
      shown = lines.at(-1)?.time ?? shown;
      await printPaced(lines.map(({ text }) => `${text}\n`).join(''), context);
    }
    if (state === 'succeeded') return 0;
    const delay = pod?.status?.phase === 'Pending' ? waitingText(pod) : '';
    const text =
      state === 'failed' ? (pod ? exitText(pod) : message) : state === 'queued' ? 'waiting for the earlier run' : delay;
    if (text && text !== said && (round > 5 || state === 'failed'))
      context.stderr.write(`${printable(`${jobNameOf(job)}: ${(said = text)}`)}\n`);
    if (state === 'failed') return (pod && statusOf(pod)?.state?.terminated?.exitCode) || 1;
    await context.clock.sleep(POLL_MS);
  }
}

/**
 * Resolves with false unless the name is that of a deployed job. The run belongs to the cluster, so it goes on if the
 * command is interrupted.
 */
export async function runIfScheduled(
  name: string,
  flags: ProjectFlags & { readonly detach?: true },
  context: CliContext,
) {
  const files = projectHere(context, flags);
  const written =
    files instanceof CliError ? undefined : (child(child(files?.model, 'services'), name) ?? files?.disabled.get(name));
  const mayBeJob = written ? child(child(written, 'x-skein'), 'schedule') : name.includes('/') || flags.projectName;
  if (!mayBeJob) return false;
  const project = await openProject(flags, context);
  const cronJob = await scheduledJob(project, name);
  if (!cronJob && name.includes('/')) throw new CliError(`no such scheduled job: ${printable(name)}; see skein ps`);
  if (!cronJob) return false;
  const job = await project.http.create(JOBS, manualRun(cronJob, safeSuffix(systemRandom, 5)));
  if (flags.detach) context.stdout.write(`${job.metadata.name}\n`);
  const exitCode = flags.detach ? 0 : await follow(project, job, isInService(cronJob), context);
  if (exitCode !== 0) throw new SilentExit(exitCode);
  return true;
}
