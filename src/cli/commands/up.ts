/** `skein up`: deploys a Compose project, or brings a deployed one up to date. */
import { Option, type Command } from 'commander';
import { printProblems } from '../problems.js';
import { systemRandom } from '../../base/random.js';
import { generalDifferences } from '../../compose/general-differences.js';
import { located, type Warn } from '../../compose/problems.js';
import { child } from '../../compose/read/tree.js';
import { DEFAULT_STORAGE_CLASS } from '../../compose/translate/claims.js';
import { dataNames } from '../../compose/translate/data-names.js';
import { recordedImages } from '../../compose/translate/images.js';
import { objectName } from '../../compose/translate/names.js';
import { objectsOf, translate, type TranslateOptions, type Translation } from '../../compose/translate/translate.js';
import { Warnings } from '../../compose/warnings.js';
import { changesText, planChanges, serviceOf } from '../../compose/deploy/changes.js';
import { heldServices, heldText, lossesOf, refuseLosses, withoutHeld } from '../../compose/deploy/container-data.js';
import { deployedImages, missingClaims, rollOut } from '../../compose/deploy/deployment.js';
import { refuseUnfinished } from '../../compose/deploy/import-marks.js';
import { inspectImages, isReceiver, planInspections } from '../../compose/deploy/inspection.js';
import { recordHomes } from '../../compose/deploy/machines.js';
import { recordVersion } from '../../compose/deploy/versions.js';
import { isWorkload, namespaceObject, ProjectClient } from '../../compose/deploy/project-client.js';
import {
  addProjectOptions,
  diskFiles,
  explained,
  loadProject,
  namespaceOf,
  printWarnings,
  repeated,
  type ProjectFlags,
} from '../compose/project.js';
import { summaryOf } from '../../compose/deploy/summary.js';
import { addConnectionOptions, connect } from '../connection.js';
import type { CliContext } from '../context.js';
import { parseDuration } from '../duration.js';
import { CliError, UsageError } from '../failure.js';
import { jsonText, yamlText } from '../printers/documents.js';
import { printable } from '../printers/printable.js';
import { observe } from '../../compose/deploy/observe.js';
import { environmentOf } from '../compose/environment.js';
import { unmetNeeds } from '../../compose/deploy/checks.js';

interface Flags extends ProjectFlags {
  readonly dryRun?: 'client' | 'server';
  readonly output?: 'yaml' | 'json';
  readonly storageClass: string;
  readonly timeout: string;
  readonly rollback: boolean;
  readonly pull?: true;
  readonly import?: true;
  readonly allowMissingData?: true;
  readonly discardContainerData?: true;
}

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description('Deploy a Compose project into one namespace, wait until it is healthy, and roll back if it is not.')
    .option('--profile <name>', 'Enable the services of a profile; repeatable', repeated)
    .option('--storage-class <name>', 'Storage class of new volumes', DEFAULT_STORAGE_CLASS)
    .option('--timeout <duration>', 'How long services may take to become healthy', '5m')
    .option('--pull', 'Pull all images, and update the services whose tags have moved')
    .option('--import', "First copy the project's volumes and data directories from Docker on this machine")
    .option('--allow-missing-data', 'Import although a volume has no source, or one with files is left behind')
    .option('--discard-container-data', 'Replace containers although they hold data that is in no volume')
    .option('--no-rollback', 'Leave a failed update in place')
    .addOption(
      new Option(
        '--dry-run [strategy]',
        'Build and change nothing. client: print the objects; server: validate them and show the changes',
      )
        .choices(['client', 'server'])
        .preset('client'),
    )
    .addOption(
      new Option('-o, --output <format>', 'Output format of --dry-run (default: yaml)').choices(['yaml', 'json']),
    );
  addConnectionOptions(command).action((flags: Flags) => up(flags, context));
}

async function up(flags: Flags, context: CliContext): Promise<void> {
  const timeoutMs = parseDuration(flags.timeout);
  if (!timeoutMs) throw new UsageError(`--timeout: "${flags.timeout}" is not a duration such as 90s`);
  if (flags.output && flags.dryRun !== 'client') throw new UsageError('--output needs --dry-run=client');
  const warnings = new Warnings();
  const project = loadProject(flags, context, warnings.add);
  const namespace = namespaceOf(flags, project.name);
  const common = {
    namespace,
    storageClass: flags.storageClass,
    isDryRun: flags.dryRun !== undefined,
    importsDirectories: flags.import === true,
  };
  // Only the last translation has enough information to warn.
  const translated = (options: Partial<TranslateOptions>, warn: Warn = () => undefined) =>
    explained(() => translate(project, diskFiles, { ...common, ...options }, warn));
  if (flags.dryRun === 'client') {
    const items = [namespaceObject(namespace), ...objectsOf(translated({ knownImages: new Map() }, warnings.add))];
    printWarnings(warnings, context);
    context.stdout.write(
      flags.output === 'json' ? jsonText({ apiVersion: 'v1', kind: 'List', items }) : items.map(yamlText).join('---\n'),
    );
    return;
  }

  const { client: http } = await connect(flags, context);
  const client = new ProjectClient(http, context.clock, project.name, namespace);
  let state = await observe(client);
  // Before the pods of an import are deleted, because it may still be running.
  if (!flags.import) refuseUnfinished(state.claims);
  const draft = translated(state);
  const hasNamespace = await client.hasNamespace();
  let images = deployedImages(draft, state.existing);
  let knownImages = recordedImages(state.existing);
  if (!flags.dryRun) {
    const unmet = unmetNeeds(draft, state);
    if (unmet.length > 0) throw new CliError(unmet.map(printable).join('\nerror: '));
    const data =
      flags.import &&
      new (await import('../compose/import/import.js')).Import({ client, context, project, flags, timeoutMs });
    await data?.prepare(draft);
    // An interrupted import has left these, and they hold its claims.
    for (const pod of state.machines.pods.filter(isReceiver)) await client.discard(pod);
    if (!hasNamespace) await client.createNamespace();
    const { buildImages } = await import('../compose/images.js');
    images = await buildImages(draft.builds, http.connection, namespace, context);
    const wanted = planInspections(
      translated({ ...state, images }),
      knownImages,
      state.machines.pods,
      flags.pull === true,
    );
    if (state.machines.nodes?.length !== 0)
      knownImages = await inspectImages(client, wanted, knownImages, timeoutMs, environmentOf(context));
    await data?.run((claims) => translated({ ...state, claims, images, knownImages }), knownImages);
    // Builds and pulls take minutes.
    state = await observe(client);
  }
  const { existing, machines } = state;
  const whole = translated(
    { ...state, images, knownImages, dataNames: dataNames(existing, systemRandom) },
    warnings.add,
  );
  const held = flags.discardContainerData ? [] : heldServices(whole, existing, machines.pods, common.isDryRun);
  for (const one of held) {
    const at = child(child(project.model, 'services'), one.service.name)?.at ?? project.model.at;
    const key = `services.${one.service.name}`;
    if (one.isChanged) throw new CliError(printable(located(at, `${key}: ${heldText(one)}`)));
    warnings.add(at, `${key}: ${heldText(one)}`, { key, isAboutData: true });
  }
  const disabled = new Set([...project.disabled.keys(), ...held.map(({ service }) => service.name)].map(objectName));
  if (!flags.discardContainerData && !flags.dryRun) {
    const affected = existing.filter((object) => !disabled.has(serviceOf(object)));
    refuseLosses(await lossesOf(client, affected, whole.services, environmentOf(context)), 'up');
  }
  for (const name of await missingClaims(client, whole)) {
    const text = `the external volume ${name} is no claim in the namespace ${namespace}, so its services cannot start`;
    const at = child(project.model, 'volumes')?.at ?? project.model.at;
    warnings.add(at, `${text}; create that claim, or remove external`, { isAboutData: true });
  }
  printWarnings(warnings, context);
  if (!existing.some(isWorkload)) context.stderr.write(`${generalDifferences(whole).join('\n')}\n`);
  const translation = withoutHeld(whole, held);
  const changes = await planChanges(client, translation, existing, {
    disabled,
    scratch: hasNamespace || !flags.dryRun ? namespace : 'default',
  });
  context.stdout.write(changesText(changes, existing));
  if (flags.dryRun) return;
  await recordHomes(client, machines, whole.homes);
  try {
    await rollOut(client, { translation, changes, existing, timeoutMs }, machines.homes, flags, environmentOf(context));
    await client.remove(changes.obsolete, timeoutMs);
    await recordVersion(client, translation.services, environmentOf(context));
    await printSummary(client, whole, context);
  } finally {
    await printProblems(http, namespace, context);
  }
}

async function printSummary(client: ProjectClient, whole: Translation, { stdout }: CliContext): Promise<void> {
  stdout.write(`Project ${client.project} is up in the namespace ${client.namespace}.\n`);
  for (const line of summaryOf(whole, await client.running(), await client.pods()))
    stdout.write(`    ${printable(line)}\n`);
}
