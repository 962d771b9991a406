/** Builds on a host of a lab, asked for by a client that has no Docker. */
import assert from 'node:assert/strict';
import { chmod, mkdir, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { Json } from './api.js';
import { useCluster } from './cluster.js';
import { run } from './command.js';
import { until } from './git.js';
import { commandLine, MAIN } from './program.js';

export const BASE = 'busybox:1.36';
export const BUILD_PATIENCE_MS = 240_000;

/** A directory for the front of the agents' PATH, with which they can be kept from making a cache for a build. */
export function useBuildFault(name: string) {
  const directory = join(tmpdir(), `skein-build-fault-${name}-${process.pid}`);
  async function begin(): Promise<void> {
    await mkdir(directory, { recursive: true });
    const script = `#!/bin/sh\necho 'the disk is read-only' >&2; exit 1\n`;
    await writeFile(join(directory, 'mkfs.ext4'), script, { mode: 0o755 });
  }
  const end = () => rm(directory, { recursive: true, force: true });
  afterEach(end);
  return { begin, end, env: { PATH: `${directory}:${process.env['PATH']}` } };
}

export type Contents = Readonly<Record<string, string | Buffer | { link: string }>>;

export interface BuildCase {
  readonly files?: Contents;
  /** Fields of the service's `build`, and of the file's top level. */
  readonly build?: object;
  readonly top?: object;
  readonly project?: string;
  readonly flags?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
}

export function useBuilds({ onWorker = false } = {}) {
  const fault = useBuildFault('builds');
  const cluster = useCluster(onWorker ? 2 : 1, { agents: !onWorker, env: fault.env, problems: [] });
  before(async () => {
    if (!onWorker) return;
    await cluster.agent(1).start();
    await cluster.ready(1, BUILD_PATIENCE_MS);
    await cluster.agent(2).start('--join', await cluster.agent(1).createToken('--worker'));
    await until('the worker is ready', async () => cluster.nodeIsReady(await cluster.api(1), node()));
  });
  const work = join(tmpdir(), `skein-builds-${process.pid}`);
  const node = () => cluster.agent(onWorker ? 2 : 1).name;
  after(() => rm(work, { recursive: true, force: true }));

  async function skein(
    words: readonly string[],
    { kubeconfig = cluster.kubeconfig, env = {}, last = [] as string[] } = {},
  ) {
    const server = `https://${cluster.lab.address(1)}:6443`;
    const [program, ...args] = commandLine(MAIN, ...words, '--kubeconfig', kubeconfig, '-s', server, ...last);
    const options = { timeoutMs: BUILD_PATIENCE_MS, env: { ...env, PATH: '/nonexistent' } };
    const { code, stdout, stderr } = await run(program, args, options);
    return { code, output: stdout + stderr };
  }

  /** Writes a project with the service `app`, and resolves with the flags that name it. */
  async function project(dockerfile: string, { files, build, top, project: name = 'shop' }: BuildCase = {}) {
    const directory = join(work, name);
    await rm(directory, { recursive: true, force: true });
    const app = { build: { context: 'app', ...build }, command: 'sleep 600', stop_grace_period: '0s' };
    const all = { Dockerfile: dockerfile, '../compose.yaml': JSON.stringify({ services: { app }, ...top }), ...files };
    for (const [relative, content] of Object.entries<Contents[string]>(all)) {
      const path = join(directory, 'app', relative);
      await mkdir(dirname(path), { recursive: true });
      if (typeof content === 'object' && 'link' in content) await symlink(content.link, path);
      else await writeFile(path, content).then(() => chmod(path, 0o644));
    }
    return ['-f', join(directory, 'compose.yaml')];
  }

  async function attempt(dockerfile: string, one: BuildCase = {}) {
    const flags = ['--build-on', node(), '--build-memory', '256Mi', ...(one.flags ?? [])];
    return skein(['build', ...(await project(dockerfile, one)), ...flags], { env: one.env ?? {} });
  }

  /** The configuration of the image that was built last. */
  async function image(name = 'shop'): Promise<Json> {
    const read = async (path: string) =>
      JSON.parse(await cluster.kubectlMust(1, ['get', '--raw', `/v2/${name}/app/${path}`])) as Json;
    return read(`blobs/${(await read('manifests/latest')).config.digest}`);
  }

  return {
    cluster,
    fault,
    work,
    node,
    skein,
    project,
    attempt,
    image,
    /** Both resolve with the output. */
    builds: async (dockerfile: string, one?: BuildCase) => {
      const { code, output } = await attempt(dockerfile, one);
      assert.equal(code, 0, output);
      return output;
    },
    fails: async (dockerfile: string, message: RegExp, one?: BuildCase) => {
      const { code, output } = await attempt(dockerfile, one);
      assert.equal(code, 1, output);
      assert.match(output.slice(output.lastIndexOf('\nerror: ') + 1), message, output);
      return output;
    },
  };
}

export type BuildLab = ReturnType<typeof useBuilds>;
