/** `skein logs`: of a pod, of one pod of what owns pods, or (by labels) of all pods that match, dead ones too. */
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { Command } from 'commander';
import { parseDuration } from '../../api/duration.js';
import { isNotFound } from '../../api/errors.js';
import type { KubeObject, Stored } from '../../api/object.js';
import { PODS } from '../../api/resource.js';
import type { Pod } from '../../api/types/core-v1.js';
import { pathOf, type HttpClient } from '../../client/http-client.js';
import { addProjectOptions, type ProjectFlags } from '../compose/project-flags.js';
import { addConnectionOptions, connect } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, UsageError } from '../failure.js';
import { printMerged, printPaced, type LogLine } from '../merged-logs.js';
import { followPodLog } from '../pod-log-follower.js';
import { printable } from '../printers/printable.js';
import { ServedResources } from '../resources.js';
import { parseTargets, resolveTargets } from '../targets.js';
import { momentOf } from '../moment.js';
import { linesUntil } from '../log-window.js';

interface Flags extends ProjectFlags {
  readonly logPrefix: boolean;
  readonly color: boolean;
  readonly container?: string;
  readonly follow?: true;
  readonly previous?: true;
  readonly timestamps?: true;
  readonly tail: string;
  readonly since?: string;
  readonly until?: string;
  readonly index?: string;
  readonly selector?: string;
  readonly allNamespaces?: true;
}

const DEFAULT_CONTAINER = 'kubectl.kubernetes.io/default-container';

export function configure(command: Command, context: CliContext): void {
  addProjectOptions(addConnectionOptions(command), { forPods: true });
  // In Docker Compose, -n is --tail. No project's namespace is a number.
  command.options
    .find(({ short }) => short === '-n')
    ?.argParser((value, earlier: string | undefined) => {
      const isLong = command.parent?.args.some((word) => word.startsWith('--namespace'));
      if (isLong || !/^\d+$/.test(value)) return value;
      command.setOptionValue('tail', value);
      return earlier;
    });
  command.hook(
    'preAction',
    () => void command.setOptionValue('namespace', command.opts<Flags>().namespace || undefined),
  );
  command
    .description(
      'Print the logs of a container: `skein logs web-0`, `skein logs -f deploy/web -c app`; or of all pods with these labels, by time, ' +
        'also of pods that are gone: `skein logs -l app=web --since 1h`; or of the services of a Compose project: `skein logs -f web db`.',
    )
    .argument(
      '[pod|type/name|service]',
      'A pod, a workload whose first pod is used, or a service (default: all services)',
    )
    .argument('[container|services...]', 'The same as -c; or further services')
    .option('-c, --container <name>', 'Container name (default: the first)')
    .option('-l, --selector <labels>', 'All pods with these labels, merged by time')
    .option('-A, --all-namespaces', 'With --selector: in every namespace')
    .option('-f, --follow', 'Stream new log lines')
    .option('-p, --previous', 'Logs of the previous run of the container')
    .option('-t, --timestamps', 'Prefix each line with its timestamp')
    .option('--tail <lines>', 'Only the last lines; -1 or all for every line. -n with a number means the same', '-1')
    .option('--since <time>', 'Only lines from then on: 5m, 2d, 03:00, yesterday, "2027-01-31 03:00" or RFC 3339')
    .option('--until <time>', 'Only lines until then')
    .option('--index <number>', 'For one service: only this replica, counted from 1')
    .option('--no-log-prefix', 'For services: do not name the replica in each line')
    .option('--no-color', 'For services: do not color the names')
    .action(async (target: string | undefined, others: string[], flags: Flags) => {
      if (flags.selector !== undefined) return logsByLabels(target, flags.selector, flags, context);
      const window = windowOf(flags, context);
      const { projectMeant } = await import('../compose/operations/deployed.js');
      const project = await projectMeant(target, flags, context);
      if (project) {
        if (flags.previous || flags.container !== undefined)
          throw new UsageError('-p and -c are for pods: the logs of a service include its earlier runs');
        const { printServiceLogs } = await import('../compose/operations/service-logs.js');
        const services = target === undefined ? [] : [target, ...others];
        return printServiceLogs(project, { ...flags, ...window, services }, context);
      }
      if (flags.index !== undefined) throw new UsageError('--index is for a service');
      if (target === undefined)
        throw new UsageError('name a pod, or pods by their labels with -l; or run this in a Compose project');
      if (others.length > 1)
        throw new UsageError('too many arguments: name one pod, and at most one of its containers');
      return logs(target, others[0], flags, context);
    });
}

function windowOf({ tail, since, until, follow }: Flags, { clock }: CliContext) {
  const tailLines = tail === 'all' ? -1 : Number(tail);
  if (!Number.isInteger(tailLines) || tailLines < -1)
    throw new UsageError('--tail must be greater than or equal to -1');
  const sinceMs = since === undefined ? undefined : momentOf('--since', since, clock.nowMs());
  const untilMs = until === undefined ? undefined : momentOf('--until', until, clock.nowMs());
  if (untilMs !== undefined && follow) throw new UsageError('--until cannot be used with --follow');
  if ((sinceMs ?? 0) > (untilMs ?? Infinity)) throw new UsageError('--since is later than --until');
  return { tailLines: tailLines < 0 ? undefined : tailLines, sinceMs, untilMs };
}

const timeText = (ms: number | undefined) => (ms === undefined ? undefined : new Date(ms).toISOString());

/** A duration is measured on the node's clock. */
function sinceOf({ since = '' }: Flags, sinceMs: number | undefined) {
  const agoMs = parseDuration(since);
  return agoMs ? { sinceSeconds: Math.ceil(agoMs / 1000) } : { sinceTime: timeText(sinceMs) };
}

async function* stampedLines(input: Readable): AsyncGenerator<LogLine[]> {
  try {
    for await (const line of createInterface({ input, crlfDelay: Infinity })) {
      const [time = ''] = line.split(' ', 1);
      yield [{ time, pod: '', container: '', text: line.slice(time.length + 1), missingNode: undefined }];
    }
  } finally {
    input.destroy();
  }
}

async function logs(target: string, argument: string | undefined, flags: Flags, context: CliContext): Promise<void> {
  const { tailLines, sinceMs, untilMs } = windowOf(flags, context);
  const { follow, previous, timestamps } = flags;
  const ending = untilMs === undefined ? { timestamps, tailLines } : { timestamps: true };
  const query = { follow, previous, ...ending, ...sinceOf(flags, sinceMs) };
  if (argument !== undefined && flags.container !== undefined) {
    throw new UsageError('only one of -c or an inline [CONTAINER] arg is allowed');
  }
  const connected = await connect(flags, context);
  const { client } = connected;
  const namespace = flags.namespace ?? connected.namespace;
  const pod = await podOf(client, namespace, target, context);
  const container = argument ?? flags.container ?? defaultContainer(pod, context);
  const call = {
    path: pathOf(PODS, namespace, pod.metadata.name, 'log'),
    query: { ...query, container },
    accept: '*/*',
  };
  if (flags.follow && client.connection.canFailOver) return followPodLog(client.connection, call, context);
  const stream = await client.connection.stream(call);
  if (untilMs !== undefined) {
    for await (const lines of linesUntil(stampedLines(stream), untilMs, tailLines))
      for (const { time, text } of lines) await printPaced(`${timestamps ? `${time} ` : ''}${text}\n`, context);
    return;
  }
  await pipeline(stream, async (source: AsyncIterable<Buffer>) => {
    // Bytes as they come: a character may be parted between two chunks.
    const decoder = new TextDecoder();
    for await (const chunk of source) {
      if (context.stdout.write(decoder.decode(chunk, { stream: true }))) continue;
      await new Promise<void>((resolve) => context.stdout.once('drain', resolve));
    }
    context.stdout.write(decoder.decode());
  });
}

async function logsByLabels(
  target: string | undefined,
  selector: string,
  flags: Flags,
  context: CliContext,
): Promise<void> {
  const { tailLines, sinceMs, untilMs } = windowOf(flags, context);
  if (target !== undefined) throw new UsageError('only a selector (-l) or a POD name is allowed');
  if (flags.previous) throw new UsageError('-l shows every run of a container: it cannot be used with -p');
  const { client, namespace } = await connect(flags, context);
  const query = {
    labelSelector: selector,
    namespace: flags.allNamespaces ? '' : (flags.namespace ?? namespace),
    container: flags.container,
    tailLines: untilMs === undefined ? tailLines : undefined,
    follow: flags.follow,
    sinceTime: timeText(sinceMs),
  };
  await printMerged(client, query, flags.timestamps === true, context, (lines) =>
    untilMs === undefined ? lines : linesUntil(lines, untilMs, tailLines),
  );
}

export async function podOf(client: HttpClient, namespace: string, target: string, context: CliContext): Promise<Pod> {
  if (!target.includes('/')) return podNamed(client, namespace, target, context);
  const served = await ServedResources.discover(client.connection);
  const [found] = resolveTargets(parseTargets([target]), served);
  const [name = ''] = found?.names ?? [];
  if (!found) throw new UsageError(`"${target}" names nothing`);
  if (found.resource.group === '' && found.resource.resource === 'pods') return client.get(PODS, namespace, name);
  const owner = await client.get(found.resource, namespace, name);
  const labelSelector = selectorOf(owner);
  if (labelSelector === undefined)
    throw new CliError(`${found.resource.resource}/${name} has no pods to take logs from`);
  const { items } = await client.list(PODS, { namespace, labelSelector });
  const [pod] = items.toSorted(byReadiness);
  if (!pod) throw new CliError(`no pods found for ${found.resource.resource}/${name} (${labelSelector})`);
  if (items.length > 1) context.stderr.write(`Found ${items.length} pods, using pod/${pod.metadata.name}\n`);
  return pod;
}

/** In a Compose project, an unknown name is more likely a mistyped service. */
async function podNamed(client: HttpClient, namespace: string, name: string, context: CliContext): Promise<Pod> {
  try {
    return await client.get(PODS, namespace, name);
  } catch (cause) {
    const services = isNotFound(cause) ? (await import('../compose/operations/deployed.js')).servicesHere(context) : [];
    if (services.length === 0) throw cause;
    const text = `pod or service "${name}" not found; the services are: ${services.join(', ')}`;
    throw new CliError(printable(text), 1, { cause });
  }
}

/** Running pods first, then by name. */
const byReadiness = (a: Stored<Pod>, b: Stored<Pod>) =>
  Number(b.status?.phase === 'Running') - Number(a.status?.phase === 'Running') ||
  (a.metadata.name < b.metadata.name ? -1 : 1);

/** The pods of a workload or of a Service, as a label selector. */
function selectorOf({ spec }: KubeObject): string | undefined {
  const selector: unknown = (spec as { selector?: unknown } | undefined)?.selector;
  if (typeof selector !== 'object' || selector === null) return undefined;
  const { matchLabels, matchExpressions } = selector as {
    matchLabels?: Record<string, string>;
    matchExpressions?: { key: string; operator: string; values?: string[] }[];
  };
  const labels = matchLabels || matchExpressions ? (matchLabels ?? {}) : (selector as Record<string, string>);
  const terms = [
    ...Object.entries(labels).map(([key, value]) => `${key}=${value}`),
    ...(matchExpressions ?? []).map(expressionText),
  ];
  return terms.length === 0 ? undefined : terms.join(',');
}

function expressionText({ key, operator, values = [] }: { key: string; operator: string; values?: string[] }): string {
  if (operator === 'Exists') return key;
  if (operator === 'DoesNotExist') return `!${key}`;
  return `${key} ${operator === 'In' ? 'in' : 'notin'} (${values.join(',')})`;
}

export function defaultContainer(pod: Pod, context: CliContext): string | undefined {
  const annotated = pod.metadata.annotations?.[DEFAULT_CONTAINER];
  if (annotated !== undefined) return annotated;
  const containers = pod.spec?.containers ?? [];
  const inits = pod.spec?.initContainers ?? [];
  const first = containers[0]?.name;
  if (containers.length + inits.length > 1 && first !== undefined) {
    const names = [...containers.map(({ name }) => name), ...inits.map(({ name }) => `${name} (init)`)].join(', ');
    context.stderr.write(`Defaulted container "${first}" out of: ${names}\n`);
  }
  return first;
}
