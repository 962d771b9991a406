/** A real Kubernetes on the hosts of a lab: three masters with stacked etcd, and any further host as a worker. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Cluster } from '../e2e/harness/cluster.js';
import { ROOT } from '../e2e/harness/lab.js';
import type { Context } from './bench.js';
import { HOSTS } from './hosts.js';

const childrenOf = async (pid: number | undefined) =>
  (await readFile(`/proc/${pid}/task/${pid}/children`, 'utf8')).trim().split(' ').map(Number);

/** As for skein, the container runtime does not count. */
async function programsBelow(unshare: number | undefined): Promise<number[]> {
  const all = await childrenOf((await childrenOf(unshare))[0]);
  const names = await Promise.all(all.map((pid) => readFile(`/proc/${pid}/comm`, 'utf8')));
  return all.filter((_, at) => names[at]?.trim() !== 'containerd');
}

/** Resolves with the processes of each host when all nodes are ready. They end with the lab. */
export async function startKubernetes({ lab, agents }: Cluster, programs: string, context: Context) {
  const shared = await mkdtemp(join(tmpdir(), 'skein-bench-'));
  context.defer(() => rm(shared, { recursive: true, force: true, maxRetries: 5 }));
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2_048 });
  await writeFile(join(shared, 'sa.key'), privateKey.export({ type: 'pkcs1', format: 'pem' }));
  await writeFile(join(shared, 'token'), randomUUID());
  const masters = HOSTS.map((host) => lab.address(host));
  return Promise.all(
    agents.map(async ({ host, dataDir, address }) => {
      const script = join(ROOT, 'test/bench/kubernetes-host');
      const { program, args, env } = lab.commandOn(host, [script, programs, shared, dataDir, address, ...masters]);
      const child = spawn(program, args, { env: { ...process.env, ...env }, stdio: ['ignore', 'pipe', 'inherit'] });
      context.defer(() => Promise.resolve(child.kill('SIGKILL')));
      await Promise.race([once(child.stdout, 'data'), once(child, 'exit')]);
      assert.equal(child.exitCode, null, `Kubernetes has ended on host ${host}`);
      return programsBelow(child.pid);
    }),
  );
}
