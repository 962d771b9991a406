/**
 * The Docker calls for clusters that run on one machine, in containers of its Docker Engine. All state is in Docker and
 * is found by labels.
 */
import { existsSync } from 'node:fs';
import { mkdtemp, realpath, rm, writeFile } from 'node:fs/promises';
import { createServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { makeLargeTemporary } from '../../base/directories.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { dropping } from '../../platform/host/dropped-capabilities.js';
import { OWN_ROOT } from '../program.js';
import type { ClusterDescription } from './kind-config.js';
import {
  CLUSTER_LABEL,
  DATA_DIR,
  machineFolders,
  nodeArguments,
  nodeImage,
  NODE_IMAGE,
  TOKEN_FILE,
  withheldCapabilities,
  type NodeProgram,
} from './node-container.js';

/** An error whose message needs no further explanation. */
export class ClusterError extends Error {
  readonly code = 'ERR_CLUSTER';
}

/** Kind's own label, which distinguishes its clusters from ours. */
const KIND_LABEL = 'io.x-k8s.kind.cluster';
const LOAD_TIMEOUT_MS = 600_000;
const lines = (text: string) => text.split('\n').filter((line) => line !== '');

export class LocalClusters {
  constructor(private readonly command: Command) {}

  /** Names of the clusters here. */
  async list(): Promise<string[]> {
    const found = await this.docker([
      'ps',
      '--all',
      '--filter',
      `label=${CLUSTER_LABEL}`,
      '--format',
      `{{.Label "${CLUSTER_LABEL}"}}`,
    ]);
    return [...new Set(lines(found))].toSorted();
  }

  /** Names of a cluster's nodes; empty when there is no such cluster. */
  async nodes(cluster: string): Promise<string[]> {
    return lines(
      await this.docker(['ps', '--all', '--filter', `label=${CLUSTER_LABEL}=${cluster}`, '--format', '{{.Names}}']),
    ).toSorted();
  }

  /** Throws when there cannot be a cluster of this name, or one of these images is not here. Changes nothing. */
  async check(name: string, images: readonly string[]): Promise<void> {
    if ((await this.nodes(name)).length > 0) {
      throw new ClusterError(`cluster "${name}" already exists: delete it, or choose another --name`);
    }
    if (lines(await this.docker(['ps', '--all', '--quiet', '--filter', `label=${KIND_LABEL}=${name}`])).length > 0) {
      throw new ClusterError(
        `kind has a cluster "${name}", whose context would have the same name: choose another --name`,
      );
    }
    if ((await this.command.run('docker', ['network', 'inspect', 'bridge'])).code !== 0) {
      throw new ClusterError(
        'Docker\'s network "bridge" is missing, which nodes need: start the engine without --bridge=none',
      );
    }
    for (const image of images.filter((one) => !existsSync(one))) {
      const { code } = await this.command.run('docker', ['image', 'inspect', image]);
      if (code !== 0) throw new ClusterError(`"${image}" is neither an image of this machine's engine nor an archive`);
    }
  }

  /**
   * Starts the containers; returns the port of the first one's API. They are not ready yet, and those after the first
   * wait for {@link invite}.
   */
  async start(cluster: ClusterDescription): Promise<number> {
    const { nodes } = cluster;
    const program = await ownProgram();
    await this.makeImage();
    const apiPort = cluster.apiPort > 0 ? cluster.apiPort : await freePort(cluster.apiAddress);
    const absolute = nodes.map((node) => ({
      ...node,
      mounts: node.mounts.map((mount) => ({ ...mount, hostPath: resolve(mount.hostPath) })),
    }));
    await Promise.all(
      absolute.map((node, index) =>
        dropping(program.withheld, (withheld) =>
          this.docker(nodeArguments(cluster, node, { ...program, withheld }, index === 0 ? apiPort : undefined)),
        ),
      ),
    );
    return apiPort;
  }

  /** The administrator's kubeconfig; undefined while the node has none. */
  async kubeconfig(node: string): Promise<string | undefined> {
    const { code, stdout } = await this.command.run('docker', ['exec', node, 'cat', `${DATA_DIR}/admin.kubeconfig`]);
    return code === 0 && stdout !== '' ? stdout : undefined;
  }

  /** Port of this machine under which a node's API answers. */
  async apiOf(node: string): Promise<string> {
    const [published = ''] = lines(await this.docker(['port', node, '6443/tcp']));
    return published.replace(/^0\.0\.0\.0:/, '127.0.0.1:');
  }

  /** Lets a node join. The token is passed on standard input, because arguments are visible to all users. */
  async invite(node: string, token: string): Promise<void> {
    const write = `umask 077; cat >${TOKEN_FILE}.part && mv ${TOKEN_FILE}.part ${TOKEN_FILE}`;
    await runOrThrow(this.command, 'docker', ['exec', '-i', node, 'sh', '-c', write], { input: token });
  }

  /** Returns a node's most recent output. */
  async lastWords(node: string): Promise<string> {
    const { stdout, stderr } = await this.command.run('docker', ['logs', '--tail', '15', node]);
    return stdout + stderr;
  }

  /** True when there was one. */
  async delete(cluster: string): Promise<boolean> {
    const nodes = await this.nodes(cluster);
    if (nodes.length > 0) await this.docker(['rm', '--force', '--volumes', ...nodes], 120_000);
    // Recreated with the next one; another cluster that begins now keeps it.
    if ((await this.list()).length === 0) await this.command.run('docker', ['image', 'rm', NODE_IMAGE]);
    return nodes.length > 0;
  }

  /** Brings images of this machine's engine, or archives of `docker save`, to all nodes. */
  async load(cluster: string, what: readonly string[]): Promise<void> {
    const nodes = await this.nodes(cluster);
    if (nodes.length === 0) throw new ClusterError(`there is no cluster "${cluster}"`);
    const archives = what.filter((one) => existsSync(one));
    const images = what.filter((one) => !archives.includes(one));
    const folder = await makeLargeTemporary('skein-images-');
    try {
      if (images.length > 0) {
        const file = join(folder, 'images.tar');
        await this.docker(['save', '--output', file, ...images], LOAD_TIMEOUT_MS);
        archives.push(file);
      }
      for (const archive of archives) await Promise.all(nodes.map((node) => this.loadArchive(node, archive)));
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  }

  private async loadArchive(node: string, archive: string): Promise<void> {
    const place = '/var/tmp/images.tar';
    await this.docker(['cp', archive, `${node}:${place}`], LOAD_TIMEOUT_MS);
    await this.docker(['exec', node, 'docker', 'load', '--quiet', '--input', place], LOAD_TIMEOUT_MS);
    await this.docker(['exec', node, 'rm', place]);
  }

  private async makeImage(): Promise<void> {
    if ((await this.command.run('docker', ['image', 'inspect', NODE_IMAGE])).code === 0) return;
    const folder = await mkdtemp(join(tmpdir(), 'skein-node-'));
    try {
      const file = join(folder, 'node.tar');
      await writeFile(file, await nodeImage());
      await this.docker(['import', file, NODE_IMAGE]);
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  }

  private async docker(args: readonly string[], timeoutMs = 60_000): Promise<string> {
    const result = await this.command.run('docker', args, { timeoutMs }).catch((cause: NodeJS.ErrnoException) => {
      if (cause.code !== 'ENOENT') throw cause;
      throw new ClusterError('a local cluster needs Docker, and there is no docker on PATH', { cause });
    });
    if (result.code === 0) return result.stdout;
    const said =
      lines(result.stderr).find((line) => /error|cannot|denied/i.test(line)) ?? lines(result.stderr).at(-1) ?? '';
    throw new ClusterError(`docker ${args[0]}: ${said.replace(/^(docker: )?(Error response from daemon: )?/, '')}`);
  }
}

/** Locates the running program, which may come from a checkout, a package or an archive. */
async function ownProgram(): Promise<NodeProgram> {
  const main = join(fileURLToPath(new URL('../../cli/', import.meta.url)), 'main.js');
  if (!existsSync('/usr/sbin/dockerd') && !existsSync('/usr/bin/dockerd')) {
    throw new ClusterError("the nodes run this machine's dockerd, and there is none in /usr/bin or /usr/sbin");
  }
  const [node, root, file] = await Promise.all([process.execPath, OWN_ROOT, main].map((path) => realpath(path)));
  if (node === undefined || root === undefined || file === undefined) throw new Error('unreachable');
  const places = node.startsWith(`${root}/`) ? [root] : [root, node];
  return { command: [node, file], folders: machineFolders(places), withheld: withheldCapabilities() };
}

/** Finds a free port. Unlike a port that Docker picks, it stays the same when the container restarts. */
function freePort(address: string): Promise<number> {
  return new Promise((found, reject) => {
    const server = createServer();
    server.once('error', reject);
    server.listen(0, address, () => {
      const { port } = server.address() as AddressInfo;
      server.close(() => found(port));
    });
  });
}
