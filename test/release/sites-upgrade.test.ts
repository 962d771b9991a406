/** `skein upgrade` from one home, of a server and two homes whose machines have the same address. Run by `scripts/release-check sites`. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdtemp, open, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { ROOT, THREE_SITES } from '../e2e/harness/lab.js';
import { commandLine, MAIN } from '../e2e/harness/program.js';
import { PODS, Sites } from '../e2e/harness/sites.js';
import { eventually } from '../support/eventually.js';

const RELEASE = join(MAIN, '../../..');
const SERVICE = join(ROOT, 'scripts/release-check.d/lab-service');

describe('an upgrade across sites', function () {
  this.timeout(600_000);
  const cluster = useCluster(3, { sites: THREE_SITES });
  const sites = new Sites(cluster);
  const { lab } = cluster;
  let folder: string;

  before(async () => (folder = await mkdtemp(join(tmpdir(), 'skein-sites-upgrade-'))));
  after(() => rm(folder, { recursive: true, force: true }));

  /** The services end with the lab. */
  async function runAsServices(): Promise<void> {
    for (const agent of cluster.agents) {
      await agent.stop();
      const log = await open(agent.logFile, 'a');
      const { program, args, env } = lab.commandOn(agent.host, [SERVICE, RELEASE]);
      const { stdin } = spawn(program, args, { env: { ...process.env, ...env }, stdio: ['pipe', log.fd, log.fd] });
      stdin?.end(JSON.stringify({ name: agent.name, dataDir: agent.dataDir, dockerHost: lab.dockerHost(agent.host) }));
      await log.close();
      await eventually(`the service of ${agent.name} is in the view`, 120_000, async () => {
        return (await (await cluster.api(agent.host)).get('/skein/v1/status')).view?.members.length === 3;
      });
    }
    // The homes meet through the server, a moment after both are in the view.
    await eventually('h2 hears all peers', 120_000, async () => {
      const { peers } = await (await cluster.api(2)).get('/skein/v1/status');
      return peers.filter(({ liveness }: { liveness: string }) => liveness === 'alive').length === 3;
    });
  }

  /** The same program under another name. */
  async function nextArchive(): Promise<string> {
    const [tree, archive] = [join(folder, 'next'), join(folder, 'next.tar.gz')];
    await must('cp', ['-R', RELEASE, tree]);
    await writeFile(join(tree, 'bundle/build'), 'next\n');
    await must('tar', ['-C', folder, '-I', 'gzip -1', '-cf', archive, 'next'], { timeoutMs: 120_000 });
    return archive;
  }

  const containers = async () =>
    (await (await cluster.api(1)).list(PODS)).map(({ status }) => status.containerStatuses[0].containerID as string);

  it('reaches every peer, and pods keep running', async () => {
    await sites.deploy();
    await sites.allReach();
    const before = await containers();
    const [archive] = await Promise.all([nextArchive(), runAsServices()]);
    const upgrade = commandLine(MAIN, 'upgrade', archive, '--data-dir', cluster.agent(2).dataDir);
    const { code, stderr } = await lab.exec(2, upgrade, { timeoutMs: 400_000 });
    assert.equal(code, 0, stderr);
    assert.equal(stderr.match(/h\d: fetching it from h\d/g)?.length, 2, stderr);
    for (const { host } of cluster.agents) {
      assert.match((await (await cluster.api(host)).get('/skein/v1/upgrade')).build, /-next$/);
    }
    await sites.allReach();
    assert.deepEqual(await containers(), before);
  });
});
