/** A containerd for tests: a private one that this process starts (root only) and stops, with all that it ran. */
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { chmod, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { pack } from 'tar-stream';
import { systemClock } from '../../src/base/clock.js';
import { METHODS } from '../../src/node/runtime/containerd/api.js';
import { ContainerdClient } from '../../src/node/runtime/containerd/client.js';
import { busyboxRoot } from './docker-host.js';

export interface ContainerdHost {
  /** Path of its socket. */
  readonly address: string;
  /** Name of the image in {@link busybox}. */
  readonly image: string;
  /** An archive as `docker save` writes it. */
  busybox(): Promise<Readable>;
  /** Kills it, and restarts it. */
  restart(): Promise<void>;
  stop(): Promise<void>;
}

const START_MS = 20_000;
const IMAGE = 'busybox:skein';

/** `cri` gives the settings of the CRI plugin, which is off otherwise, from containerd's own directory. */
export async function startContainerd(
  cri?: (directory: string) => Promise<string>,
): Promise<ContainerdHost | { readonly unavailable: string }> {
  if (process.getuid?.() !== 0) return { unavailable: 'only root can start containerd' };
  const version = await promisify(execFile)('containerd', ['--version']).catch(() => undefined);
  if (!version) return { unavailable: 'containerd is not installed' };
  const directory = await mkdtemp(join(tmpdir(), 'skein-containerd-'));
  // As containerd's own state directory: root of a user namespace must reach its bundle.
  await chmod(directory, 0o711);
  const address = join(directory, 'containerd.sock');
  const config = join(directory, 'config.toml');
  await writeFile(
    config,
    `version = 2
root = "${directory}/root"
state = "${directory}/state"
disabled_plugins = [${cri ? '' : '"io.containerd.grpc.v1.cri"'}]
[grpc]
  address = "${address}"
${cri ? `[plugins."io.containerd.grpc.v1.cri"]\n${await cri(directory)}` : ''}
`,
  );
  const client = new ContainerdClient(systemClock, address, 'skein');
  let child: ChildProcess | undefined;
  const start = async () => {
    // Its end follows ours even when this process is killed.
    child = spawn('setpriv', ['--pdeathsig', 'TERM', 'containerd', '--config', config], { stdio: 'ignore' });
    const deadline = systemClock.monotonicMs() + START_MS;
    while (!(await answers(client))) {
      if (systemClock.monotonicMs() > deadline) throw new Error('containerd did not start');
      await systemClock.sleep(50);
    }
  };
  const end = async (signal: NodeJS.Signals) => {
    if (!child || child.exitCode !== null || child.signalCode !== null) return;
    child.kill(signal);
    await once(child, 'exit');
  };
  const stop = async () => {
    client.close();
    await end('SIGTERM');
    const mounts = (await readFile('/proc/self/mounts', 'utf8')).split('\n').map((line) => line.split(' ')[1] ?? '');
    for (const mount of mounts.filter((path) => path.startsWith(`${directory}/`)).toReversed()) {
      await promisify(execFile)('umount', ['-l', mount]).catch(() => undefined);
    }
    await rm(directory, { recursive: true, force: true });
  };
  const restart = async () => {
    await end('SIGKILL');
    await start();
  };
  try {
    await start();
  } catch (error) {
    await stop();
    throw error;
  }
  return { address, image: IMAGE, busybox: () => busyboxArchive(IMAGE), restart, stop };
}

const answers = (client: ContainerdClient): Promise<boolean> =>
  client.call(METHODS.version, {}, { timeoutMs: 1_000 }).then(
    () => true,
    () => false,
  );

/** An image of one layer as `docker save` writes it. */
export async function busyboxArchive(name: string): Promise<Readable> {
  const layer = await buffer(await busyboxRoot());
  const layerId = createHash('sha256').update(layer).digest('hex');
  const config = JSON.stringify({
    architecture: process.arch === 'x64' ? 'amd64' : process.arch,
    os: 'linux',
    config: { Cmd: ['sh'], Env: ['PATH=/bin'] },
    rootfs: { type: 'layers', diff_ids: [`sha256:${layerId}`] },
  });
  const archive = pack();
  archive.entry({ name: 'config.json' }, config);
  archive.entry({ name: `${layerId}/layer.tar` }, layer);
  const images = [{ Config: 'config.json', RepoTags: [name], Layers: [`${layerId}/layer.tar`] }];
  archive.entry({ name: 'manifest.json' }, JSON.stringify(images));
  archive.finalize();
  return Readable.from(archive);
}
