/** A Compose project in a temporary directory, deployed from the first host of a cluster with that host's Docker. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Cluster } from './cluster.js';
import { run, type Result } from './command.js';
import { commandLine, MAIN } from './program.js';

export function useProject(cluster: Cluster) {
  let directory = '';
  before(async () => {
    directory = await mkdtemp(join(cluster.agent(1).dataDir, '../project-'));
  });
  after(() => rm(directory, { recursive: true, force: true }));

  /** With the main module of any release. */
  function skeinOf(main: string, command: string, ...flags: string[]): Promise<Result> {
    const place = ['--project-directory', directory, '--kubeconfig', cluster.kubeconfig];
    const { program, args, env } = cluster.lab.commandOn(1, commandLine(main, command, ...place, ...flags));
    return run(program, args, { env: { ...env, DOCKER_HOST: cluster.lab.dockerHost(1) }, timeoutMs: 330_000 });
  }

  const skein = (command: string, ...flags: string[]) => skeinOf(MAIN, command, ...flags);

  return {
    get directory() {
      return directory;
    },
    skein,
    skeinOf,
    async must(command: string, ...flags: string[]): Promise<Result> {
      const result = await skein(command, ...flags);
      assert.equal(result.code, 0, result.stdout + result.stderr);
      return result;
    },
    async write(files: Readonly<Record<string, string>>): Promise<void> {
      for (const [path, text] of Object.entries(files)) {
        await mkdir(dirname(join(directory, path)), { recursive: true });
        await writeFile(join(directory, path), text);
      }
    },
  };
}
