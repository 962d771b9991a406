/**
 * Advice is true. Each case provokes a problem on real hosts, checks that the real cause is named, carries out the
 * printed fix, and waits until no problem is left. The suites mostly wait, so they run side by side, each on hosts of its
 * own. `SKEIN_ADVICE=machines,paths` selects some. `scripts/release-check advice` provides the ufw and the previous
 * release that `publishing` and `membership` need.
 */
import assert from 'node:assert/strict';
import { chmod, mkdir, mkdtemp, readdir, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Agent } from '../e2e/harness/agent.js';
import { defaultsExist } from '../e2e/harness/api.js';
import { sftpServer } from '../e2e/harness/backup-servers.js';
import { Cluster } from '../e2e/harness/cluster.js';
import type { Suite } from './advice/case.js';
import { LabPart } from './advice/lab-part.js';
import { PATIENCE_MS, Site } from './advice/site.js';
import { SUITES } from './advice/suites.js';

async function linkPrograms(bin: string): Promise<void> {
  const programs = new Map<string, string>();
  for (const directory of (process.env['PATH'] ?? '').split(':').reverse())
    for (const name of await readdir(directory).catch(() => [])) programs.set(name, join(directory, name));
  await mkdir(bin);
  await Promise.all(Array.from(programs, ([name, path]) => symlink(path, join(bin, name))));
}

/** Starts a suite's own cluster. */
async function open(site: Site, { hosts, peers = hosts, env, prepare }: Suite): Promise<void> {
  const { cluster, folder } = site;
  const first = cluster.agent(1);
  // HAProxy starts itself again as another user.
  await chmod(folder, 0o755);
  await linkPrograms(join(folder, 'bin'));
  first.env['PATH'] = join(folder, 'bin');
  for (const agent of cluster.agents) Object.assign(agent.env, env);
  if (prepare) await site.act(prepare);
  await first.start();
  await cluster.ready(1, PATIENCE_MS);
  await defaultsExist(await cluster.api(1), PATIENCE_MS);
  for (const agent of cluster.agents.slice(1, peers)) await agent.start('--join', await first.createToken());
  await cluster.allReady(PATIENCE_MS);
}

/** Returns the outcome of each case, and then that of a last look at the whole cluster. */
function begin(site: Site, suite: Suite): Promise<void>[] {
  const opened = open(site, suite);
  const outcomes: Promise<void>[] = [];
  const afterAll = () => Promise.allSettled([opened, ...outcomes]).then(() => opened);
  for (const [at, one] of suite.cases.entries()) {
    const own = suite.isParallel ? new Site(site.cluster, site.folder, site.backups, `case-${at}`) : site;
    const outcome = (suite.isParallel ? opened : afterAll()).then(() => own.carryOut(one));
    // Mocha reports it only in its turn.
    void outcome.then(() => 'ended', String).then((text) => console.log(`      when ${one.when}: ${text}`));
    outcomes.push(outcome);
  }
  outcomes.push(afterAll().then(() => site.seesNoProblem()));
  void Promise.allSettled(outcomes);
  return outcomes;
}

describe('the advice holds', function () {
  this.timeout(5 * PATIENCE_MS);
  const names = process.env['SKEIN_ADVICE']?.split(',') ?? Object.keys(SUITES);
  const suites = new Map(names.map((name) => [name, SUITES[name] ?? assert.fail(`there is no suite ${name}`)]));
  const sites: Site[] = [];
  const outcomes = new Map<string, Promise<void>[]>();
  const whole = new Cluster();
  after(async function () {
    for (const { cluster } of sites) await cluster.killAgents();
    await whole.close();
    for (const cleanUp of sites.flatMap(({ cleanUps }) => cleanUps)) await cleanUp();
    for (const { backups, folder } of sites) await backups.stop().then(() => rm(folder, { recursive: true }));
    if (this.test?.parent?.tests.some((test) => test.isFailed())) console.log(`The logs are in ${whole.logDir}.`);
    else await whole.forgetLogs();
  });

  before(async () => {
    await whole.openHosts([...suites.values()].reduce((sum, { hosts }) => sum + hosts, 0));
    let offset = 0;
    for (const [name, suite] of suites) {
      const cluster = new Cluster(new LabPart(whole.lab, offset));
      for (let host = 1; host <= suite.hosts; host++)
        cluster.agents.push(new Agent(cluster.lab, host, whole.agent(++offset).logFile));
      const folder = await mkdtemp(join(tmpdir(), 'skein-advice-'));
      const backups = await sftpServer(join(folder, 'server'), whole.lab.address(1).replace(/\d+$/, '254'));
      const site = new Site(cluster, folder, backups);
      sites.push(site);
      outcomes.set(name, begin(site, suite));
    }
  });

  for (const [name, { cases }] of suites)
    for (const [at, title] of [...cases.map(({ when }) => `when ${when}`), 'and no problem is left'].entries())
      it(`for ${name}, ${title}`, () => outcomes.get(name)?.[at] ?? assert.fail('it did not begin'));
});
