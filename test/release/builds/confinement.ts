/** The limits of a build with Buildah, who may start one, and what its steps are given. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdir, readdir, readFile } from 'node:fs/promises';
import { createServer, type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { BUILDS_PREFIX, DOCKERFILE } from '../../../src/api/skein/builds.js';
import { tarOf } from '../../../src/base/tar.js';
import { holderOf } from '../../../src/compose/images/node-build.js';
import type { BuildLab } from '../../e2e/harness/builds.js';
import { until } from '../../e2e/harness/git.js';
import { commandLine, MAIN } from '../../e2e/harness/program.js';
import { FROM, prints } from './reference.js';

/** The status of the processes on this machine that sleep for so long. */
async function sleepers(seconds: number): Promise<string[]> {
  const read = (pid: string, name: string) => readFile(`/proc/${pid}/${name}`, 'utf8').catch(() => '');
  const found: string[] = [];
  for (const pid of (await readdir('/proc')).filter((name) => /^\d+$/.test(name)))
    if ((await read(pid, 'cmdline')) === `sleep\0${seconds}\0`) found.push(await read(pid, 'status'));
  return found;
}

export function confinement({ cluster, attempt, builds, fails, node, project, skein, work }: BuildLab): void {
  const begun = (seconds: number) => until('the step runs', async () => (await sleepers(seconds))[0]);
  const gone = (seconds: number) => until('the step is gone', async () => (await sleepers(seconds)).length === 0);
  const pods = () => cluster.kubectlMust(1, ['get', 'pods', '-n', 'shop', '-l', 'skein.dev/build', '-o', 'name']);

  it('ends a step at the limit of memory', () =>
    fails(`${FROM}RUN dd if=/dev/zero of=/dev/null bs=400M count=1`, /a step may use 256/));

  it('ends a step at the limit of disk, and has all of it for the next build', async () => {
    const flags = ['--build-disk', '64Mi'];
    await fails(`${FROM}RUN dd if=/dev/zero of=/large bs=1M count=70`, /took more than 64/, { flags });
    for (const name of ['a', 'b', 'c'])
      await builds(`${FROM}RUN --mount=type=cache,target=/c dd if=/dev/zero of=/c/${name} bs=1M count=45`, { flags });
  });

  it('ends a step at the limit of time', async () => {
    await fails(`${FROM}RUN sleep 6001`, /took longer than 4 s/, { flags: ['--build-timeout', '4s'] });
    await gone(6001);
  });

  it('ends a step that prints without end', () => fails(`${FROM}RUN yes $(seq 999)`, /printed more than 16/));

  it("runs a step as nobody of the machine, with a pod's filter of system calls, and ends it with its pod", async () => {
    const failure = fails(`${FROM}RUN sleep 6002`, /its pod has ended|the build failed/);
    const status = await begun(6002);
    assert.ok(Number(/^Uid:\t(\d+)/m.exec(status)?.[1]) >= 0x7400_0000, status);
    assert.match(status, /^Seccomp:\t2$/m);
    assert.ok(!(await readFile('/proc/mounts', 'utf8')).includes(join(cluster.agent(1).dataDir, 'builds')));
    await cluster.kubectlMust(1, ['delete', '-n', 'shop', (await pods()).trim()]);
    await failure;
    await gone(6002);
    await builds(`${FROM}${prints({ 'unshare -U true 2>&- || echo refused': 'refused' })}`);
  });

  it('ends the build and deletes its pod when the client is killed', async () => {
    const flags = ['--build-on', node(), '--build-memory', '256Mi', '--kubeconfig', cluster.kubeconfig];
    const server = ['-s', `https://${cluster.lab.address(1)}:6443`];
    const [program, ...args] = commandLine(
      MAIN,
      'build',
      ...(await project(`${FROM}RUN sleep 6003`)),
      ...flags,
      ...server,
    );
    const client = spawn(program, args, { stdio: 'ignore' });
    await begun(6003);
    client.kill('SIGKILL');
    await once(client, 'close');
    await gone(6003);
    await until('the pod is gone', async () => (await pods()) === '');
  });

  it('ends the build with the agent, and builds again after its restart', async () => {
    const failure = attempt(`${FROM}RUN sleep 6004`);
    await begun(6004);
    await cluster.agent(1).kill();
    await gone(6004);
    await cluster.agent(1).start();
    assert.equal((await failure).code, 1);
    await builds(`${FROM}RUN true`);
  });

  it('lets a second build wait for the first, also with a large context', async () => {
    const first = builds(`${FROM}RUN sleep 9`);
    await begun(9);
    const files = { large: randomBytes(20 * 2 ** 20) };
    assert.match(await builds(`${FROM}COPY large /`, { project: 'other', files }), /waiting: .*another build/);
    await first;
  });

  it('reports a mistake in the Dockerfile although the context is large', () =>
    fails('FROM dir:/etc', /"dir:\/etc" is no image/, { files: { large: randomBytes(20 * 2 ** 20) } }));

  it("keeps a step within its namespace's NetworkPolicies", async () => {
    const address = cluster.lab.address(1).replace(/\d+$/, '254');
    const server = createServer((socket) => socket.end('reached')).unref();
    await once(server.listen(0, address), 'listening');
    const reaches = `nc -w 2 ${address} ${(server.address() as AddressInfo).port} || echo blocked`;
    await builds(`${FROM}${prints({ [reaches]: 'reached' })}`, { project: 'closed' });
    const spec = { podSelector: {}, policyTypes: ['Egress'] };
    const policy = { apiVersion: 'networking.k8s.io/v1', kind: 'NetworkPolicy', metadata: { name: 'none' }, spec };
    await cluster.kubectlMust(1, ['create', '-n', 'closed', '-f', '-'], { input: JSON.stringify(policy) });
    await builds(`${FROM}${prints({ [reaches]: 'blocked' })}`, { project: 'closed' });
    server.close();
  });

  it('does not blame the machine for a request that spoils the sandbox', async () => {
    const pod = holderOf('shop', { node: node(), memoryBytes: 2 ** 28, diskBytes: 1, timeoutMs: 60_000 });
    await cluster.kubectlMust(1, ['create', '-f', '-'], { input: JSON.stringify(pod) });
    const name = `pod/${pod.metadata.name}`;
    await cluster.kubectlMust(1, ['wait', '-n', 'shop', '--for=condition=Ready', '--timeout=120s', name]);
    const options = { args: [], labels: [], noCache: false, pull: false, isOffline: false };
    const request = `${JSON.stringify({ ...options, diskBytes: 1, timeoutMs: 60_000 })}\n`;
    const input = request + (await text(tarOf([{ name: DOCKERFILE, content: Buffer.from(FROM) }])));
    const path = `${BUILDS_PREFIX}${node()}?namespace=shop&pod=${pod.metadata.name}`;
    const answer = await cluster.kubectlMust(1, ['create', '--raw', path, '-f', '-'], { input });
    assert.match(answer, /"error":"it took more than/);
    assert.doesNotMatch(answer, /cannot build/);
    await cluster.kubectlMust(1, ['delete', '-n', 'shop', name]);
  });

  it('builds only for a user whom an administrator has allowed it', async () => {
    await mkdir(work, { recursive: true });
    const kubeconfig = join(work, 'bob.yaml');
    assert.equal((await skein(['access', 'grant', 'bob', '-p', 'team', '-o', kubeconfig])).code, 0);
    const file = await project(`${FROM}RUN true`, { project: 'team' });
    assert.match((await skein(['build', ...file], { kubeconfig })).output, /needs Docker.*--build-on NODE/);
    assert.match((await skein(['build', ...file, '--build-on', node()], { kubeconfig })).output, /may not build on/);
    await skein(['access', 'grant', 'eve', '-p', 'team', '--build', node()]);
    assert.match((await skein(['access', 'list'])).output, /^eve +deploy,build:h1 +team /m);
    await skein(['access', 'revoke', 'eve']);
    assert.doesNotMatch(await cluster.kubectlMust(1, ['get', 'clusterrolebindings', '-o', 'name']), /eve:build/);
  });
}
