/** `skein cluster`: whole clusters on this one machine, for trying and for tests, from the files that kind takes. */
import { existsSync } from 'node:fs';
import { buffer } from 'node:stream/consumers';
import type { Command } from 'commander';
import { poll } from '../../base/poll.js';
import { parseDuration } from '../../api/duration.js';
import type { KubeObject } from '../../api/object.js';
import { NODES } from '../../api/resource.js';
import { systemCommand } from '../../platform/host/command.js';
import { decodeText, readTextFile } from '../../base/text.js';
import { HttpClient } from '../../client/http-client.js';
import { ClusterError, LocalClusters } from '../../installation/cluster/cluster.js';
import { DEFAULT_NAME, describeCluster, type ClusterDescription } from '../../installation/cluster/kind-config.js';
import type { CliContext } from '../context.js';
import { CliError, systemText, UsageError } from '../failure.js';
import {
  changeKubeconfig,
  credentialsIn,
  kubeconfigPlaces,
  kubeconfigText,
  kubeconfigToWrite,
  withContext,
  withoutContext,
} from '../kubeconfig-file.js';
import { progress } from '../service.js';
import { isReady } from '../../api/readiness.js';
import type { Node } from '../../api/types/core-v1.js';

interface Flags {
  readonly name?: string;
  readonly kubeconfig?: string;
}
interface CreateFlags extends Flags {
  readonly config?: string;
  readonly nodes?: string;
  readonly wait: string;
  readonly image?: readonly string[];
  readonly retain?: boolean;
}

const POLL_MS = 200;
const contextName = (cluster: string) => `kind-${cluster}`;
const CONTROL_PLANE = 'node-role.kubernetes.io/control-plane';

export function configure(command: Command, context: CliContext): void {
  command.description(
    "Run local clusters for development and tests. Each node is a container in this machine's Docker Engine. " +
      "kind's configuration files and context names work unchanged.",
  );
  const add = (name: string, text: string) =>
    command
      .command(name)
      .description(text)
      .option('-n, --name <name>', `Name of the cluster (default: ${DEFAULT_NAME})`);
  const withKubeconfig = (one: Command) =>
    one.option('--kubeconfig <file>', 'File to write the context to (default: $KUBECONFIG, ~/.kube/config)');
  withKubeconfig(add('create', 'Start a cluster, and make it the current context of kubectl'))
    .option('--config <file>', 'A kind configuration file with nodes, port mappings and mounts; - for standard input')
    .option('--nodes <n>', 'Number of nodes, without --config (default: 1)')
    .option('--image <name...>', 'Local Docker images or archives to load on all nodes')
    .option('--wait <duration>', 'How long to wait for all nodes to be ready', '3m')
    .option('--retain', 'Keep the containers after a failure, for debugging')
    .action((flags: CreateFlags) => failing(create(flags, context)));
  withKubeconfig(add('delete', 'Delete a cluster and its data')).action((flags: Flags) =>
    failing(remove(flags, context)),
  );
  command
    .command('list')
    .description('Print the names of the clusters on this machine')
    .action(() =>
      failing(
        clusters()
          .list()
          .then((names) => void context.stdout.write(names.map((name) => `${name}\n`).join(''))),
      ),
    );
  add('kubeconfig', 'Print a kubeconfig of the cluster').action((flags: Flags) => failing(print(flags, context)));
  add('load', 'Load images on all nodes: `skein cluster load image web:1`')
    .argument('<kind>', 'image (or docker-image, image-archive, as kind calls them)')
    .argument('<names...>', 'Local Docker images, or `docker save` archives')
    .action((kind: string, names: string[], { name = DEFAULT_NAME }: Flags) => {
      if (!['image', 'docker-image', 'image-archive'].includes(kind))
        throw new UsageError(`only images can be loaded, not "${kind}"`);
      return failing(clusters().load(name, names));
    });
}

const clusters = () => new LocalClusters(systemCommand);

/** Anticipated failures in one line. */
async function failing(work: Promise<void>): Promise<void> {
  try {
    await work;
  } catch (error) {
    if (error instanceof ClusterError) throw new CliError(error.message, 1, { cause: error });
    throw error;
  }
}

async function read(flags: CreateFlags, context: CliContext): Promise<ClusterDescription> {
  const { config, name, nodes } = flags;
  if (nodes !== undefined && config !== undefined)
    throw new UsageError('--nodes does not go with --config: the file says which');
  if (nodes !== undefined && !/^[1-9]\d?$/.test(nodes))
    throw new UsageError(`--nodes: "${nodes}" is not a number from 1 to 99`);
  let text: string | undefined;
  try {
    if (config !== undefined) text = config === '-' ? decodeText(await buffer(context.stdin)) : readTextFile(config);
  } catch (cause) {
    throw new CliError(`cannot read ${config}: ${systemText(cause)}`, 1, { cause });
  }
  try {
    return describeCluster(text, name, nodes === undefined ? undefined : Number(nodes));
  } catch (cause) {
    throw new UsageError(`${config ?? '--name'}: ${(cause as Error).message}`, { cause });
  }
}

async function create(flags: CreateFlags, context: CliContext): Promise<void> {
  const waitMs = parseDuration(flags.wait);
  if (waitMs === undefined) throw new UsageError(`--wait: "${flags.wait}" is not a duration such as 90s or 3m`);
  const cluster = await read(flags, context);
  const { name, nodes } = cluster;
  const say = progress(context);
  for (const warning of cluster.warnings) say(`Warning: ${warning}`);
  const startedMs = context.clock.monotonicMs();
  const deadlineMs = startedMs + waitMs;
  const place = kubeconfigToWrite(kubeconfigPlaces(flags.kubeconfig, context));
  say(`creating cluster "${name}" (${nodes.length === 1 ? '1 node' : `${nodes.length} nodes`})`);
  const here = clusters();
  await here.check(name, flags.image ?? []);
  try {
    const port = await here.start(cluster);
    const address = cluster.apiAddress === '0.0.0.0' ? '127.0.0.1' : cluster.apiAddress;
    const server = `https://${address}:${port}`;
    const until = <T>(what: string, look: () => Promise<T | undefined>) =>
      untilThere(what, look, deadlineMs, { cluster, here, context });
    const [first, ...others] = nodes;
    if (!first) throw new Error('unreachable');
    const kubeconfig = await until('the first node', () => here.kubeconfig(first.name));
    const credentials = credentialsIn(kubeconfig, server);
    const [ca, cert, key] = [credentials.ca, credentials.cert, credentials.key].map((text) =>
      Buffer.from(text, 'base64').toString(),
    );
    const client = new HttpClient({ clock: context.clock }, { server, ca, cert, key, userAgent: 'skein-cluster' });
    if (others.length > 0) {
      const token = await until('the API', () => newToken(client));
      say(`the first node answers; ${others.length === 1 ? 'the other joins' : `${others.length} others join`}`);
      await Promise.all(others.map(({ name: node }) => here.invite(node, token)));
    }
    await until('all nodes', async () => ((await readyNodes(client)) >= nodes.length ? true : undefined));
    await dress(client, cluster);
    if (flags.image) {
      say('loading images');
      await here.load(name, flags.image);
    }
    await changeKubeconfig(place, (content) => withContext(content, contextName(name), credentials));
  } catch (error) {
    if (!flags.retain) await here.delete(name).catch(() => undefined);
    throw error;
  }
  const seconds = ((context.clock.monotonicMs() - startedMs) / 1000).toFixed(1);
  context.stdout.write(
    `cluster "${name}" is ready after ${seconds} s; kubectl uses the context "${contextName(name)}"\n`,
  );
}

const newToken = async ({ connection }: HttpClient): Promise<string | undefined> => {
  const body = JSON.stringify({ ttlSeconds: 3600 });
  return connection.json<{ token: string }>({ method: 'POST', path: '/skein/v1/tokens', body }).then(
    ({ token }) => token,
    () => undefined,
  );
};

async function readyNodes(client: HttpClient): Promise<number> {
  const { items } = await client.list(NODES).catch(() => ({ items: [] as readonly KubeObject[] }));
  return items.filter((node) => isReady(node as Node)).length;
}

/** Labels of the file, kind's own, and the taint that keeps pods off control planes where there are workers. */
async function dress(client: HttpClient, { nodes }: ClusterDescription): Promise<void> {
  const hasWorkers = nodes.some(({ role }) => role === 'worker');
  for (const { name, role, labels } of nodes) {
    const isControl = role === 'control-plane';
    const patch = {
      metadata: { labels: { ...(isControl ? { [CONTROL_PLANE]: '' } : {}), ...labels } },
      ...(isControl && hasWorkers ? { spec: { taints: [{ key: CONTROL_PLANE, effect: 'NoSchedule' }] } } : {}),
    };
    await client.patch(NODES, '', name, 'strategic', patch);
  }
}

function untilThere<T>(
  what: string,
  look: () => Promise<T | undefined>,
  deadlineMs: number,
  { cluster, here, context }: { cluster: ClusterDescription; here: LocalClusters; context: CliContext },
): Promise<T> {
  const { clock, stderr } = context;
  return poll(clock, POLL_MS, deadlineMs - clock.monotonicMs(), async (isLate) => {
    const found = await look();
    if (found !== undefined || !isLate()) return found;
    for (const { name } of cluster.nodes) stderr.write(`-- ${name}:\n${await here.lastWords(name)}`);
    throw new CliError(`${what} did not get ready in time: see above what the nodes said last`);
  });
}

async function remove({ name = DEFAULT_NAME, kubeconfig }: Flags, context: CliContext): Promise<void> {
  const was = await clusters().delete(name);
  for (const file of kubeconfigPlaces(kubeconfig, context)) {
    if (existsSync(file)) await changeKubeconfig(file, (content) => withoutContext(content, contextName(name)));
  }
  context.stdout.write(was ? `cluster "${name}" is deleted\n` : `there was no cluster "${name}"\n`);
}

async function print({ name = DEFAULT_NAME }: Flags, context: CliContext): Promise<void> {
  const here = clusters();
  const first =
    (await here.nodes(name)).find((node) => node === `${name}-control-plane`) ?? (await here.nodes(name))[0];
  if (first === undefined) throw new CliError(`there is no cluster "${name}"`);
  const [kubeconfig, api] = await Promise.all([here.kubeconfig(first), here.apiOf(first)]);
  if (kubeconfig === undefined) throw new CliError(`the cluster "${name}" is not ready`);
  const credentials = credentialsIn(kubeconfig, `https://${api}`);
  context.stdout.write(kubeconfigText(withContext({}, contextName(name), credentials)));
}
