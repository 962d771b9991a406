/** `skein git` against a cluster, with a Git server on the lab's own machine. */
import assert from 'node:assert/strict';
import { Encrypter } from 'age-encryption';
import type { Problem } from '../../../src/api/problems/problem.js';
import { statusIn, type GitResult } from '../../../src/api/skein/git-sources.js';
import { waiter } from '../../support/eventually.js';
import type { Cluster } from './cluster.js';
import { run } from './command.js';
import { GitServer } from './git-server.js';
import { commandLine, MAIN } from './program.js';
import { dump } from './report.js';

export const PATIENCE_MS = 240_000;
export const until = waiter(PATIENCE_MS, { mostPollMs: 1_000 });
export const IMAGE = 'busybox:skein';
export const PASSWORD = 'password-of-production';
export const OFTEN = ['--interval', '3s'];
export const VOLUME = { volumes: { data: { 'x-skein': { size: '64Mi' } } } };

/** A service that serves the directory `www`. */
export const WEB = {
  image: IMAGE,
  command: 'httpd -f -p 80 -h /www',
  volumes: ['./www:/www:ro'],
  stop_grace_period: '3s',
};
export const composeFile = (services: object, rest = {}): string => JSON.stringify({ services, ...rest }, null, 2);

/** `output` is that of `skein git add`. */
export function encryptedFor(output: string, text: string): Promise<Uint8Array> {
  const encrypter = new Encrypter();
  encrypter.addRecipient(/age1\w+/.exec(output)?.[0] ?? '');
  return encrypter.encrypt(text);
}

export function useGit(cluster: Cluster) {
  const server = new GitServer();
  const address = () => cluster.lab.address(1).replace(/\d+$/, '254');
  const get = async (path: string, at = 1) => (await cluster.api(at)).get(path);
  const status = async (source: string, at = 1) =>
    statusIn(await get(`/api/v1/namespaces/git-${source}/configmaps/status`, at));
  function skein(...words: string[]) {
    // The words after the service of `exec` and `run` are the container's command.
    const end = ['exec', 'run'].includes(words[0] ?? '') ? 1 : words.length;
    const [program, ...args] = commandLine(
      MAIN,
      ...words.slice(0, end),
      '--kubeconfig',
      cluster.kubeconfig,
      '-s',
      `https://${cluster.lab.address(1)}:6443`,
      ...words.slice(end),
    );
    return run(program, args, { timeoutMs: PATIENCE_MS });
  }
  before(() => server.start(address()));
  afterEach(async function () {
    if (this.currentTest?.state !== 'failed') return;
    for (const { metadata } of (await get('/api/v1/pods?labelSelector=app.kubernetes.io/name=skein-git')).items)
      dump((await cluster.kubectl(1, ['logs', '--tail=60', '-n', metadata.namespace, metadata.name])).stdout);
  });
  after(() => server.stop());
  return {
    server,
    address,
    get,
    status,
    skein,
    /** Runs `skein git`, and resolves with all of its output. */
    git: async (words: readonly string[], expected = 0): Promise<string> => {
      const { code, stdout, stderr } = await skein('git', ...words);
      assert.equal(code, expected, stdout + stderr);
      return stdout + stderr;
    },
    /** Waits until the deployment of a commit ends, and checks how. */
    ends: async (source: string, commit: string, result: GitResult, at = 1) => {
      const ended = await until(`${commit} is ${result}`, async () =>
        (await status(source, at)).deployments.find(
          (one) => one.commit === commit && (one.result === result || !['Deploying', 'Waiting'].includes(one.result)),
        ),
      );
      assert.equal(ended.result, result, ended.message);
      return ended;
    },
    problem: (rule: string) =>
      until(rule, async () => ((await get('/skein/v1/problems')).items as Problem[]).find((one) => one.rule === rule)),
    serves: (url: string, text: string, ...flags: string[]) =>
      until(`${url} serves ${text}`, async () => {
        const { stdout } = await cluster.lab.exec(1, [
          'curl',
          '-s',
          '--noproxy',
          '*',
          '-m',
          '30',
          ...flags,
          `http://${cluster.lab.address(1)}${url}`,
        ]);
        assert.equal(stdout.trim(), text);
        return true;
      }),
  };
}
