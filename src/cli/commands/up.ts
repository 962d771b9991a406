/** `skein up`: deploys a Compose project, or brings a deployed one up to date. */
import { Option, type Command } from 'commander';
import { isForbidden } from '../../api/errors.js';
import { announce } from '../../compose/deploy/commands/acceptance.js';
import { ReportedError } from '../../compose/deploy/environment.js';
import { chosenExposure, missingLabels, type ExposureFlags } from '../../compose/deploy/observation/exposure.js';
import { namespaceObject } from '../../compose/deploy/project-client.js';
import { partOf } from '../../compose/deploy/images/resolve.js';
import { neededIn, up, type UpRequest } from '../../compose/deploy/commands/up.js';
import type { Project } from '../../compose/read/project.js';
import { child, withEntries, withFields, without } from '../../compose/read/tree.js';
import { DEFAULT_STORAGE_CLASS } from '../../compose/translate/claims.js';
import { objectsOf, translate } from '../../compose/translate/translate.js';
import { Warnings } from '../../compose/warnings.js';
import { addBuildOptions, type BuildFlags } from '../compose/build-flags.js';
import type { AttachFlags } from '../compose/operations/attached.js';
import { dockerDataFor } from '../compose/import/leftovers.js';
import {
  acceptOption,
  addProjectOptions,
  ignoreFlags,
  repeated,
  stopTimeOption,
  stopTimeOf,
} from '../compose/project-flags.js';
import { diskFiles, explained, namespaceOf, printWarnings, projectWith } from '../compose/project.js';
import { openSession, sourceOf, type SessionFlags } from '../compose/session.js';
import { addConnectionOptions } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, describeFailure, UsageError } from '../failure.js';
import { warnIfFromGit } from '../git/manual-change.js';
import { jsonText, yamlText } from '../printers/documents.js';
import { printable } from '../printers/printable.js';
import { printProblems } from '../problems.js';

interface Flags extends SessionFlags, ExposureFlags, BuildFlags, AttachFlags {
  readonly dryRun?: 'client' | 'server';
  readonly output?: 'yaml' | 'json';
  readonly storageClass: string;
  readonly waitTimeout?: string;
  readonly rollback?: boolean;
  readonly pull?: true | string;
  readonly deps: boolean;
  readonly recreate: boolean;
  readonly forceRecreate?: true;
  readonly removeOrphans?: true;
  readonly scale?: string[];
  readonly import?: true;
  readonly allowMissingData?: true;
  readonly discardContainerData?: true;
}

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description('Deploy a Compose project into one namespace, wait until it is healthy, and roll back if it is not.')
    .argument('[services...]', 'Only these services, and those that they depend on')
    .option('--no-deps', 'Leave out the services that they depend on')
    .option('--force-recreate', 'Replace containers although they have not changed')
    .option('--no-recreate', 'Replace no container')
    .addOption(new Option('--build').hideHelp())
    .option('--no-build', 'Use the images of the last build')
    .option('--scale <service=number>', 'Number of replicas; repeatable', repeated)
    .option('--remove-orphans', 'Also remove services that were deployed from other files')
    .option('--abort-on-container-exit', 'Print the logs until a container exits, stop all, and exit with its code')
    .option('--abort-on-container-failure', 'The same, but only when one fails')
    .option('--exit-code-from <service>', "As --abort-on-container-exit, with this service's code")
    .addOption(new Option('--no-log-prefix').hideHelp())
    .addOption(new Option('--wait-timeout <seconds>').hideHelp())
    .addOption(stopTimeOption())
    .option('--isolate', "Let only a service's networks reach its unpublished ports (default for a new project)")
    .option('--no-isolate', 'Let all pods reach the project')
    .option('--share-network <key>', 'Let other projects join a network that has no name; repeatable', repeated)
    .addOption(
      new Option(
        '--routes <server>',
        "What serves the host names in a proxy's labels; an Ingress lacks its passwords",
      ).choices(['proxy', 'ingress']),
    )
    .option('--storage-class <name>', 'Storage class of new volumes', DEFAULT_STORAGE_CLASS)
    .option('--timeout <duration>', 'How long services may take to become healthy', '5m')
    .option('--pull [always]', 'Pull all images, and update the services whose tags have moved')
    .option('--import', "First copy the project's volumes and data directories from Docker on this machine")
    .option('--allow-missing-data', 'Import although a volume has no source, or one with files is left behind')
    .addOption(acceptOption())
    .option('--discard-container-data', 'Replace containers although they hold data that is in no volume')
    .option('--rollback', 'Take a failed update back although it may have migrated data')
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
  ignoreFlags(command, '-d, --detach', '--wait', '--quiet-pull', '--quiet-build', '--no-color', '-y, --yes');
  ignoreFlags(command, '--menu', '--menu=false', '--menu=true', '--attach-dependencies', '--timestamps');
  addConnectionOptions(addBuildOptions(command)).action((services: string[], flags: Flags) => {
    const timeout = flags.waitTimeout === undefined ? flags.timeout : `${flags.waitTimeout}s`;
    if (/^\d+$/.test(flags.timeout)) flags = { t: flags.timeout, ...flags };
    // In `--pull web`, the word is a service.
    if (typeof flags.pull === 'string' && !['always', 'missing', 'never', 'policy'].includes(flags.pull))
      return run([flags.pull, ...services], { ...flags, timeout, pull: true }, context);
    return run(services, { ...flags, timeout }, context);
  });
}

function scaled(project: Project, text: string): Project {
  const [key = '', count = ''] = text.split('=');
  const services = child(project.model, 'services');
  const written = child(services, key);
  if (!services || !written || !/^\d{1,9}$/.test(count))
    throw new UsageError(`--scale: "${printable(text)}" is not SERVICE=NUMBER with an enabled service`);
  const deploy = child(written, 'deploy');
  const service = withFields(withEntries(written, deploy ? [['deploy', without(deploy, 'replicas')]] : []), {
    scale: Number(count),
  });
  return { ...project, model: withEntries(project.model, [['services', withEntries(services, [[key, service]])]]) };
}

async function run(services: readonly string[], flags: Flags, context: CliContext): Promise<void> {
  const { timeoutMs } = stopTimeOf(flags);
  const isAttached = (flags.abortOnContainerExit ?? flags.abortOnContainerFailure ?? flags.exitCodeFrom) !== undefined;
  if (isAttached && flags.detach) throw new UsageError('--detach cannot be used with a flag that waits for an exit');
  if (flags.output && flags.dryRun !== 'client') throw new UsageError('--output needs --dry-run=client');
  if (flags.forceRecreate && !flags.recreate)
    throw new UsageError('--force-recreate cannot be used with --no-recreate');
  if (flags.import && services.length > 0) throw new UsageError('--import moves a whole project; name no services');
  if ((flags.isolate ?? flags.routes ?? flags.shareNetwork) !== undefined && (services.length > 0 || !flags.recreate))
    throw new UsageError('--isolate, --routes and --share-network update a whole project');
  const warnings = new Warnings();
  const project = (flags.scale ?? []).reduce(scaled, projectWith(services, flags, context, warnings.add));
  const namespace = namespaceOf(flags, project.name);
  const isDryRun = flags.dryRun !== undefined;
  const common = { namespace, storageClass: flags.storageClass, isDryRun, importsDirectories: flags.import === true };
  if (flags.dryRun === 'client') {
    const options = { ...common, knownImages: new Map(), exposure: chosenExposure(flags) };
    const whole = explained(() => translate(project, diskFiles, { ...options, isExported: true }, warnings.add));
    const items = [
      namespaceObject(namespace, missingLabels(whole)),
      ...objectsOf(partOf(whole, neededIn(whole, { ...flags, services }))),
    ];
    printWarnings(warnings, context);
    context.stdout.write(
      flags.output === 'json' ? jsonText({ apiVersion: 'v1', kind: 'List', items }) : items.map(yamlText).join('---\n'),
    );
    return;
  }
  const { deployed, session } = await openSession(flags, context, project);
  // This is the first request in the namespace.
  await warnIfFromGit(session, deployed.http).catch((cause: unknown) => {
    if (!isForbidden(cause) || flags.namespace !== undefined) throw cause;
    const advice = `The namespace ${namespace} comes from the project's name. If yours is another, name it with -p or -n.`;
    throw new CliError(`${describeFailure(cause).text.replace(/^error: /, '')}\n${advice}`, 1, { cause });
  });
  const imports = flags.import && (await import('../compose/import/import.js'));
  const request: UpRequest = {
    ...flags,
    services,
    warnings,
    isDryRun,
    isAttached,
    recreate: flags.forceRecreate ? 'always' : flags.recreate ? 'changed' : 'never',
    undo: flags.rollback === undefined ? 'if-safe' : flags.rollback ? 'always' : 'never',
    pull: flags.pull === true || flags.pull === 'always' || undefined,
    removeOrphans: flags.removeOrphans ?? /^(1|true)$/i.test(project.lookup('COMPOSE_REMOVE_ORPHANS') ?? ''),
    importer:
      imports &&
      ((held) =>
        new imports.Import({
          client: held.client,
          announce: (found) => announce(held, found),
          context,
          project,
          flags,
          timeoutMs,
        })),
    dockerData: async (claims) => (imports ? [] : dockerDataFor(project, claims, context)),
  };
  const source = sourceOf(project, deployed, context, common, flags);
  try {
    if (isAttached && !isDryRun) {
      const { upUntilExit } = await import('../compose/operations/attached.js');
      return await upUntilExit({ session, source, request, deployed }, flags, context);
    }
    const urls = await up(session, source, request);
    if (urls.some((url) => url.startsWith('https:')))
      await (await import('../compose/certificates.js')).awaitCertificates(deployed, context);
  } catch (error) {
    if (error instanceof ReportedError) await printProblems(deployed.http, namespace, context);
    throw error;
  }
  if (!isDryRun) await printProblems(deployed.http, namespace, context);
}
