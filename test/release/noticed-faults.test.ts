/** Faults that one machine notices first, as the rest of the cluster learns of them. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Json } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { localAgents, startTogether, type LocalAgent } from '../e2e/harness/local-agent.js';
import { MAIN } from '../e2e/harness/program.js';
import { eventually } from '../support/eventually.js';

describe('pods that two peers cannot reach from each other', function () {
  this.timeout(300_000);
  const cluster = useCluster(3, { problems: [] });

  it('are listed by the third, for as long as it lasts', async () => {
    const asked = cluster.agent(1);
    const status = () => {
      const { program, args, env } = asked.skein('status', '--data-dir', asked.dataDir);
      return must(program, args, { env });
    };
    const firewall = (action: string) =>
      cluster.lab.run('exec', 2, 'iptables', '-t', 'raw', action, 'PREROUTING', '-p', 'udp', '-j', 'DROP');
    await firewall('-I');
    const cause = /as seen from h3: the pods of h2 are unreachable from h3/;
    await eventually('h1 lists it', 120_000, async () => cause.test(await status()));
    await firewall('-D');
    await eventually('h1 lists nothing', 120_000, async () => (await status()).includes('No problems found.'));
  });
});

describe('a peer whose disk has just filled', function () {
  this.timeout(300_000);
  let folder: string;
  let agents: LocalAgent[] = [];
  let full: LocalAgent;

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'skein-full-'));
    agents = await localAgents(3, folder);
    full = agents[2]!;
    await mkdir(full.dataDir);
    await must('mount', ['-t', 'tmpfs', '-o', 'size=100m', 'tmpfs', full.dataDir]);
    await startTogether(MAIN, agents);
  });
  after(async () => {
    await Promise.all(agents.map((agent) => agent.kill()));
    await must('umount', [full.dataDir]);
    await rm(folder, { recursive: true, force: true });
  });

  it('gets no new pods from its first failed write on, and gets them again when there is room', async () => {
    const api = await agents[0]!.open();
    const taints = async (): Promise<Json[]> => (await api.get(`/api/v1/nodes/${full.name}`)).spec.taints ?? [];
    await eventually('it takes pods', 60_000, async () => (await taints()).length === 0);
    const ballast = join(full.dataDir, 'ballast');
    await assert.rejects(writeFile(ballast, Buffer.alloc(101 << 20)), { code: 'ENOSPC' });
    const data = { text: randomBytes(100_000).toString('hex') };
    await api.call('POST', '/api/v1/namespaces/default/configmaps', { metadata: { name: 'large' }, data });
    // Its disk is probed only every 30 s.
    await eventually('it takes no pods', 5_000, async () => (await taints()).length > 0);
    await rm(ballast);
    await eventually('it takes pods again', 90_000, async () => (await taints()).length === 0);
  });
});
