/** `skein up`: deploys a Compose project, or brings a deployed one up to date. */
import { Option, type Command } from 'commander';
import type { KubeObject } from '../../api/object.js';
import { CLUSTER_REGISTRY } from '../../api/registry/names.js';
import type { Service } from '../../api/types/core-v1.js';
import { systemRandom } from '../../base/random.js';
import { DEFAULT_STORAGE_CLASS } from '../../compose/translate/claims.js';
import { dataNames } from '../../compose/translate/data-names.js';
import { objectName } from '../../compose/translate/names.js';
import { objectsOf, translate, type TranslateOptions, type Translation } from '../../compose/translate/translate.js';
import { changesText, planChanges, serviceOf, templateOf } from '../compose/changes.js';
import { isClaim, isWorkload, namespaceObject, ProjectClient } from '../compose/project-client.js';
import {
  addProjectOptions,
  diskFiles,
  explained,
  loadProject,
  namespaceOf,
  repeated,
  warningsTo,
  type ProjectFlags,
} from '../compose/project.js';
import { Rollout, type RolloutPlan } from '../compose/rollout.js';
import { addConnectionOptions, connect } from '../connection.js';
import type { CliContext } from '../context.js';
import { parseDuration } from '../duration.js';
import { CliError, describeFailure, SilentExit, UsageError } from '../failure.js';
import { jsonText, yamlText } from '../printers/documents.js';
import { printable } from '../printers/printable.js';

interface Flags extends ProjectFlags {
  readonly dryRun?: 'client' | 'server';
  readonly output?: 'yaml' | 'json';
  readonly storageClass: string;
  readonly timeout: string;
  readonly rollback: boolean;
}

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(command)
    .description('Deploy a Compose project into one namespace, wait until it is healthy, and roll back if it is not.')
    .option('--profile <name>', 'Enable the services of a profile; repeatable', repeated)
    .option('--storage-class <name>', 'Storage class of new volumes', DEFAULT_STORAGE_CLASS)
    .option('--timeout <duration>', 'How long services may take to become healthy', '5m')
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
  const warn = warningsTo(context);
  const project = loadProject(flags, context, warn);
  const namespace = namespaceOf(flags, project.name);
  const translated = (options: Partial<TranslateOptions>) =>
    explained(() => translate(project, diskFiles, { namespace, storageClass: flags.storageClass, ...options }, warn));
  if (flags.dryRun === 'client') {
    const items = [namespaceObject(namespace), ...objectsOf(translated({}))];
    context.stdout.write(
      flags.output === 'json' ? jsonText({ apiVersion: 'v1', kind: 'List', items }) : items.map(yamlText).join('---\n'),
    );
    return;
  }

  const { client: http } = await connect(flags, context);
  const client = new ProjectClient(http, context.clock, project.name, namespace);
  const before = await client.objects();
  const claims = new Set(before.filter(isClaim).map(({ metadata }) => metadata.name ?? ''));
  const draft = translated({ claims });
  const hasNamespace = await client.hasNamespace();
  const disabled = new Set(Array.from(project.disabled.keys(), objectName));
  const deployable = (images: ReadonlyMap<string, string>, live: readonly KubeObject[]) =>
    translated({ claims, images, dataNames: dataNames(live, systemRandom) });
  if (flags.dryRun) {
    const translation = deployable(deployedImages(draft, before), before);
    const changes = await planChanges(client, translation, before, {
      disabled,
      scratch: hasNamespace ? namespace : 'default',
    });
    context.stdout.write(changesText(changes, before));
    return;
  }

  await checkDevices(client, draft);
  if (!hasNamespace) await client.createNamespace();
  const { buildImages } = await import('../compose/images.js');
  const images = await buildImages(draft.builds, http.connection, namespace, context);
  // Builds take minutes.
  const existing = await client.objects();
  const translation = deployable(images, existing);
  const changes = await planChanges(client, translation, existing, { disabled, scratch: namespace });
  context.stdout.write(changesText(changes, existing));
  await rollOut(client, { translation, changes, existing, timeoutMs }, flags, context);
  await client.remove(changes.obsolete, timeoutMs);
  context.stdout.write(`Project ${project.name} is up in the namespace ${namespace}.\n`);
  for (const line of addressesOf(translation, await client.running())) context.stdout.write(`    ${printable(line)}\n`);
}

/** A dry run builds nothing, so it assumes that the built images are those that run. */
function deployedImages({ builds }: Translation, existing: readonly KubeObject[]): Map<string, string> {
  return new Map(
    builds.flatMap(({ service }) => {
      const workload = existing.find((one) => isWorkload(one) && serviceOf(one) === objectName(service));
      const image = workload && templateOf(workload)?.spec?.containers[0]?.image;
      return image?.startsWith(`${CLUSTER_REGISTRY}/`) ? [[service, image]] : [];
    }),
  );
}

async function checkDevices(client: ProjectClient, { services }: Translation): Promise<void> {
  const nodes = services.some(({ devices }) => devices.size > 0) ? await client.nodes() : undefined;
  for (const { name, devices } of services) {
    for (const [resource, advice] of devices) {
      if (nodes?.every(({ status }) => !Number(status?.allocatable?.[resource]))) {
        throw new CliError(printable(`${name} needs the device ${resource}, which no node offers: ${advice}`));
      }
    }
  }
}

async function rollOut(
  client: ProjectClient,
  plan: RolloutPlan,
  { rollback }: Flags,
  context: CliContext,
): Promise<void> {
  const rollout = new Rollout(client, context, plan);
  try {
    await rollout.run();
  } catch (error) {
    context.stderr.write(`${describeFailure(error).text}\n`);
    if (!rollback || !plan.existing.some(isWorkload) || plan.changes.changed.size === 0) {
      context.stderr.write(`The project is left as it is; see skein get pods -n ${client.namespace}.\n`);
    } else {
      context.stdout.write('Rolling back.\n');
      const isHealthy = await rollout.rollBack();
      context.stderr.write(
        isHealthy
          ? 'The update was rolled back.\n'
          : 'The update was rolled back, but the earlier version is not healthy either.\n',
      );
    }
    throw new SilentExit(1);
  }
}

function addressesOf({ services }: Translation, live: readonly KubeObject[]): string[] {
  return services.flatMap(({ name, urls }) => {
    const own = live.filter((one) => one.kind === 'Service' && serviceOf(one) === objectName(name)) as Service[];
    const ports = own.flatMap(({ spec, status }) => {
      const ips = [
        ...(spec?.externalIPs ?? []),
        ...(status?.loadBalancer?.ingress ?? []).flatMap(({ ip }) => ip ?? []),
      ];
      if (spec?.type === 'ClusterIP' && ips.length === 0) return [];
      const where = spec?.type === 'NodePort' ? 'every node' : ips.join(', ') || 'no address yet';
      return [
        `${spec?.ports?.map(({ nodePort, port, protocol }) => `${nodePort ?? port}/${protocol}`).join(', ')} at ${where}`,
      ];
    });
    return [...urls, ...ports].map((text) => `${name}: ${text}`);
  });
}
