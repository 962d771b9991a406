/** `skein rollback`: returns a Compose project to its previous successful deployment. Data stays as it is. */
import type { Command } from 'commander';
import type { KubeObject } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { Translation } from '../../compose/translate/translate.js';
import { changesText, claimsOf, planChanges } from '../../compose/deploy/changes.js';
import { lossesOf, refuseLosses } from '../../compose/deploy/container-data.js';
import { missingClaims, rollOut } from '../../compose/deploy/deployment.js';
import { refuseUnfinished } from '../../compose/deploy/import-marks.js';
import { inspectImages, planInspections } from '../../compose/deploy/inspection.js';
import { recordHomes } from '../../compose/deploy/machines.js';
import { openProject } from '../compose/operations/deployed.js';
import { differs, staleHomes, translationOf, withoutRiskyJobs } from '../../compose/deploy/rollback-plan.js';
import { isSameTemplate, readVersions, recordVersion, type Version } from '../../compose/deploy/versions.js';
import { isWorkload, type ProjectClient } from '../../compose/deploy/project-client.js';
import { addProjectOptions, repeated, timeoutOf, type ProjectFlags } from '../compose/project-flags.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError } from '../failure.js';
import { printable } from '../printers/printable.js';
import { observe } from '../../compose/deploy/observe.js';
import { environmentOf } from '../compose/environment.js';

interface Flags extends ProjectFlags {
  readonly timeout: string;
  readonly dryRun?: true;
  readonly rerun?: string[];
  readonly discardContainerData?: true;
}

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description(
      'Return a Compose project to the images, variables, files and services of its previous successful up. Data in volumes ' +
        'is not rolled back. After a failed up or a change by hand, it restores the last successful up, which cannot be ' +
        'undone by another rollback. With -p, no file is needed.',
    )
    .option('--dry-run', 'Show the changes, and change nothing')
    .option('--rerun <service>', 'Run this Job again although it may overwrite data; repeatable', repeated)
    .option('--timeout <duration>', 'How long services may take to become healthy', '5m')
    .option('--discard-container-data', 'Replace containers although they hold data that is in no volume');
  addConnectionOptions(command).action((flags: Flags) => rollback(flags, context));
}

function refuse(problems: readonly string[]): void {
  if (problems.length > 0) throw new CliError(`${problems.map(printable).join('\nerror: ')}\nNothing was changed.`);
}

const changesFor = (client: ProjectClient, { others }: Version, to: Translation, existing: readonly KubeObject[]) =>
  planChanges(client, to, existing, { disabled: new Set(others), scratch: client.namespace });

/** After an `up` that did not finish, the previous successful one is the last that was recorded. */
async function chooseVersion(client: ProjectClient, existing: readonly KubeObject[]) {
  const [last, previous] = await readVersions(client);
  const isLast = last !== undefined && differs(await changesFor(client, last, translationOf(last), existing));
  const version = isLast ? last : previous;
  if (version) return { version, isLast };
  const where = `the project ${printable(client.project)} in the namespace ${client.namespace}`;
  throw new CliError(`no earlier version of ${where} is recorded; run skein up with the earlier files`);
}

/** Pulls the images before anything stops. One without a digest can only be compared with the one that ran. */
async function movedImages(
  client: ProjectClient,
  { version, translation, pods }: { version: Version; translation: Translation; pods: readonly Pod[] },
  timeoutMs: number,
  context: CliContext,
): Promise<string[]> {
  const inspections = planInspections(translation, new Map(), pods, false);
  const found = await inspectImages(client, inspections, new Map(), timeoutMs, environmentOf(context));
  return inspections.flatMap(({ wish: { service, reference } }) => {
    const ran = version.services.find(({ imageIds }) => Object.hasOwn(imageIds, service))?.imageIds[service];
    const now = found.get(service)?.id;
    if (reference.includes('@') || ran === undefined || now === undefined || now === ran) return [];
    return [`${service}: ${reference} now names another image; tag ${ran}, which is in no registry, as that again`];
  });
}

async function rollback(flags: Flags, context: CliContext): Promise<void> {
  const timeoutMs = timeoutOf(flags);
  const { client } = await openProject(flags, context);
  const { existing, machines, claims } = await observe(client);
  refuseUnfinished(claims);
  const { version: whole, isLast } = await chooseVersion(client, existing);
  const { rerun = [] } = flags;
  const jobs = whole.services.filter(({ workload }) => workload.kind === 'Job').map(({ name }) => name);
  refuse(rerun.filter((name) => !jobs.includes(name)).map((name) => `--rerun: that version has no Job ${name}`));
  const { version, leftOut } = withoutRiskyJobs(whole, existing, rerun);
  const translation = translationOf(version, existing);
  const changes = await changesFor(client, version, translation, existing);
  const why = isLast ? 'The project has changed since its last successful up. ' : '';
  context.stdout.write(`${why}Returning to the version of ${printable(version.time)}.\n`);
  const replaced = [...changes.changed.values()].flatMap(({ wanted, live }) =>
    live && isWorkload(live) && !isSameTemplate(live, wanted) ? [live] : [],
  );
  const leaving = [...replaced, ...changes.obsolete.filter(isWorkload)];
  const deleted = (await missingClaims(client, translation)).map(
    (name) => `that version needs the volume ${name}, which has been deleted; restore it first`,
  );
  refuse([...deleted, ...staleHomes(translation, leaving, machines)]);
  if (!flags.dryRun) {
    refuse(await movedImages(client, { version, translation, pods: machines.pods }, timeoutMs, context));
    if (!flags.discardContainerData)
      refuseLosses(await lossesOf(client, leaving, [], environmentOf(context)), 'rollback');
  }
  context.stdout.write(changesText(changes, existing));
  for (const name of leftOut.map(printable))
    context.stderr.write(`Warning: ${name} is not run again, because it may overwrite data; --rerun ${name} runs it\n`);
  const used = translation.services.flatMap(({ workload }) => claimsOf(workload));
  for (const name of new Set(leaving.flatMap(claimsOf).filter((one) => !used.includes(one))))
    context.stderr.write(`Warning about data: that version does not mount the volume ${printable(name)}; it is kept\n`);
  context.stdout.write('Data in volumes is not rolled back.\n');
  if (flags.dryRun) return;
  await recordHomes(client, machines, []);
  await rollOut(
    client,
    { translation, changes, existing, timeoutMs },
    machines.homes,
    { rollback: true },
    environmentOf(context),
  );
  await client.remove(changes.obsolete, timeoutMs);
  await recordVersion(client, translation.services, environmentOf(context), isLast);
  context.stdout.write(
    `Project ${printable(client.project)} is rolled back. Its files are unchanged, and the next skein up deploys them.\n`,
  );
}
