/**
 * `skein install --ssh`: installs the agent on another machine, as the founder of a cluster or as a further peer. Every
 * step can be repeated. The join token travels as a file, and is revoked at the end.
 */
import { createReadStream, existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { isIP } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { parsePeers, PEERS_HEADER } from '../../api/skein/client-failover.js';
import { isAlreadyExists } from '../../api/errors.js';
import { CONFIGMAPS } from '../../api/resource.js';
import { clusterNameOf, GIVEN_NAME } from '../../api/skein/cluster-name.js';
import { parseYaml } from '../../base/yaml.js';
import type { HttpClient } from '../../client/http-client.js';
import { HttpConnection } from '../../client/http-connection.js';
import { withServer } from '../commands/kubeconfig.js';
import { connect, type ConnectionFlags } from '../connection.js';
import type { CliContext } from '../context.js';
import { CliError, describeFailure } from '../failure.js';
import { changeKubeconfig, credentialsIn, kubeconfigPlaces, type Content } from '../kubeconfig-file.js';
import { withAdministrator } from '../kubeconfig-merge.js';
import { readKubeconfig } from '../kubeconfig.js';
import { progress } from '../service.js';
import { releaseFor } from './release.js';
import { FETCH, INSTALL, PROBE, REMOVE, STORE } from './scripts.js';
import { Ssh } from './ssh.js';

export interface RemoteInstall {
  readonly destination: string;
  readonly clusterName: string | undefined;
  readonly releases: readonly string[];
  /** Whether missing packages are installed. */
  readonly packages: boolean;
  /** For `skein install` on the machine. */
  readonly flags: readonly string[];
  readonly isWitness: boolean;
}

interface Joined {
  readonly client: HttpClient;
  readonly flags: ConnectionFlags;
  /** The name of its kubeconfig entries. */
  readonly cluster: string;
}

const TOKENS = '/skein/v1/tokens';
/** Long enough to install Docker Engine on a slow machine. */
const TOKEN_SECONDS = 3 * 3_600;
const ARCHS: Readonly<Record<string, string>> = { x86_64: 'amd64', aarch64: 'arm64', arm64: 'arm64' };

export async function installOverSsh(request: RemoteInstall, context: CliContext): Promise<void> {
  const joined = await clusterToJoin(request.clusterName, context);
  if (!joined && request.isWitness)
    throw new CliError('a witness needs a cluster to join: name it with --cluster-name');
  if (!joined) progress(context)('the machine will found a new cluster, unless it is in one');
  const folder = await mkdtemp(join(tmpdir(), 'skein-'));
  const cleanUps: (() => Promise<unknown>)[] = [() => rm(folder, { recursive: true, force: true })];
  try {
    const ssh = new Ssh(request.destination, folder, context);
    cleanUps.push(() => ssh.close());
    const { arch, asRoot, directory, hasTerminal } = await probe(ssh, context, cleanUps);
    const release = await releaseFor({ arch, named: request.releases, folder, client: joined?.client }, context);
    progress(context)(`sending skein for ${arch} to ${ssh.destination}`);
    await ssh.read(STORE, [`${directory}/release`], createReadStream(release.file));
    if (joined) {
      const body = JSON.stringify({ ttlSeconds: TOKEN_SECONDS, witness: request.isWitness || undefined });
      const { connection } = joined.client;
      const { token, id } = await connection.json<{ token: string; id: string }>({
        method: 'POST',
        path: TOKENS,
        body,
      });
      cleanUps.push(() => connection.request({ method: 'DELETE', path: `${TOKENS}/${encodeURIComponent(id)}` }));
      await ssh.read(STORE, [`${directory}/token`], Readable.from([token]));
    }
    const host = await ssh.hostName();
    const isName = isIP(host) !== 0 || /^[a-z0-9][a-z0-9.-]*$/.test(host);
    const flags = [
      ...(request.packages ? ['--with-docker'] : []),
      '--remote',
      ...(isName ? ['--add-tls-name', host] : []),
      ...request.flags,
    ];
    const words = [directory, release.hash, joined?.cluster ?? '', ...flags];
    await ssh.show([...asRoot, 'sh', '-c', INSTALL, 'sh', ...words], hasTerminal);
    if (joined) {
      // This also teaches the client the new peer.
      await joined.client.connection.request({ path: '/version' });
      return void context.stdout.write(`${ssh.destination} has joined the cluster ${joined.flags.context}.\n`);
    }
    const [, admin = ''] = (await ssh.read(FETCH, [`${directory}/kubeconfig`])).split('skein-file\n');
    await addContext(await atReachableAddress(admin, host, context), request, context);
  } finally {
    // What is left expires, or is only a temporary file.
    for (const cleanUp of cleanUps.toReversed()) await cleanUp().catch(() => undefined);
  }
}

/** Undefined if a new cluster is to be founded: the name is new, or there is neither a name nor a current context. */
async function clusterToJoin(name: string | undefined, context: CliContext): Promise<Joined | undefined> {
  const { contexts, currentContext, parts } = readKubeconfig(kubeconfigPlaces(undefined, context).filter(existsSync));
  const chosen = name ?? currentContext;
  if (!contexts.has(chosen)) return undefined;
  const file = parts.length === 1 ? parts[0]?.file : undefined;
  const flags = { context: chosen, ...(file !== undefined && { kubeconfig: file }) };
  const remedy = 'To found a new cluster, give it a new name with --cluster-name';
  const { client } = await connect(flags, context);
  const response = await client.connection
    .stream({ path: '/version', headers: { [PEERS_HEADER]: '?' } })
    .catch((cause: unknown) => {
      throw new CliError(`cannot join the cluster ${chosen}: ${describeFailure(cause).text}\n${remedy}`, 1, { cause });
    });
  const peers = parsePeers(response.resume().headers[PEERS_HEADER]);
  if (!peers) throw new CliError(`the context ${chosen} is no skein cluster, or one that needs an upgrade. ${remedy}`);
  progress(context)(`the machine will join the cluster ${chosen}`);
  return { client, flags, cluster: clusterNameOf(peers.cluster) };
}

async function probe(ssh: Ssh, { stdin }: CliContext, cleanUps: (() => Promise<unknown>)[]) {
  const answer = /^skein-probe (\S+) (\S+) (\w+) (\/var\/tmp\/skein-install\.\w+)$/m.exec(await ssh.read(PROBE));
  if (!answer) throw new CliError(`${ssh.destination} has no POSIX shell, or no writable /var/tmp`);
  const [, system, machine = '', root, directory = ''] = answer;
  cleanUps.push(() => ssh.read(REMOVE, [directory]));
  const arch = Object.hasOwn(ARCHS, machine) ? ARCHS[machine] : undefined;
  if (system !== 'Linux' || arch === undefined)
    throw new CliError(
      `skein runs on 64-bit Linux on amd64 and arm64, and ${ssh.destination} is ${system} on ${machine}`,
    );
  if (root === 'never') throw new CliError(`installing needs root, and ${ssh.destination} has no sudo: log in as root`);
  const hasTerminal = root === 'password';
  if (hasTerminal && !('isTTY' in stdin && stdin.isTTY === true))
    throw new CliError(`sudo on ${ssh.destination} asks for a password: run this in a terminal, or log in as root`);
  return { arch, directory, hasTerminal, asRoot: root === 'is' ? [] : ['sudo'] };
}

/** The address that SSH used comes first. Behind a jump host, the machine's own may be the one that works. */
async function atReachableAddress(admin: string, host: string, context: CliContext): Promise<string> {
  const own = /^ +server: (\S+)/m.exec(admin)?.[1] ?? '';
  const viaSsh = `https://${isIP(host) === 6 ? `[${host}]` : host}:${new URL(own).port}`;
  const ca = Buffer.from(credentialsIn(admin, own).ca, 'base64').toString();
  for (const server of [viaSsh, own].filter((one) => URL.canParse(one))) {
    const connection = new HttpConnection(context, { server, ca, connectTimeoutMs: 5_000 });
    const answers = await connection.request({ path: '/version' }).then(Boolean, () => false);
    connection.close();
    if (answers) return withServer(admin, server);
  }
  context.stderr.write(`Warning: this computer cannot reach ${viaSsh}: open that port for it, or use a VPN\n`);
  return URL.canParse(viaSsh) ? withServer(admin, viaSsh) : admin;
}

async function addContext(text: string, { clusterName, destination }: RemoteInstall, context: CliContext) {
  const admin = parseYaml(text) as Content;
  // The first file decides which context is the current one.
  const [file = ''] = kubeconfigPlaces(undefined, context);
  await changeKubeconfig(file, (content) => withAdministrator(content, admin, clusterName));
  if (clusterName !== undefined) await nameCluster(clusterName, file, context);
  const name = clusterName ?? String(admin['current-context']);
  context.stdout.write(`${destination} is a peer of the cluster ${name}, which is now the current context of ${file}.

  skein up                      deploy a Compose project
  skein install --ssh MACHINE   add a machine
`);
}

/** A cluster that has a name keeps it. */
async function nameCluster(name: string, kubeconfig: string, context: CliContext): Promise<void> {
  try {
    const { client } = await connect({ context: name, kubeconfig }, context);
    await client.create(CONFIGMAPS, { metadata: GIVEN_NAME, data: { name } });
  } catch (error) {
    if (!isAlreadyExists(error))
      context.stderr.write(`Warning: the dashboard will not show that name: ${describeFailure(error).text}\n`);
  }
}
