/**
 * This build and the previous release on one mesh, in which two homes talk through a server. Run by `scripts/release-check upgrade`,
 * which names that release's main module in SKEIN_PREVIOUS_PROGRAM.
 */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { useCluster } from '../e2e/harness/cluster.js';
import { THREE_SITES } from '../e2e/harness/lab.js';
import { MAIN } from '../e2e/harness/program.js';
import { PAGE_TEXT, PODS, Sites } from '../e2e/harness/sites.js';
import { eventually } from '../support/eventually.js';

const PREVIOUS = process.env['SKEIN_PREVIOUS_PROGRAM'] ?? assert.fail('run this with scripts/release-check upgrade');
const CONFIG_MAPS = '/api/v1/namespaces/default/configmaps';
const SERVER = 1;
const HOSTS = [SERVER, 2, 3];
const WAIT_MS = 120_000;

describe('a server and two homes of two releases', function () {
  this.timeout(300_000);
  this.bail(true);
  const cluster = useCluster(3, { agents: false, sites: THREE_SITES, problems: [] });
  const sites = new Sites(cluster);

  async function restart(host: number, main: string): Promise<void> {
    const agent = cluster.agent(host);
    await agent.stop();
    cluster.closeConnections();
    agent.main = main;
    await agent.start();
    await cluster.allReady();
  }

  /** By the newest line about that connection in the host's log. */
  async function isRelayed(from: number, to: number): Promise<boolean> {
    const lines = (await cluster.agent(from).logTail(Infinity)).split('\n');
    const last = lines.findLast((line) => line.includes('connected') && line.includes(`"node":"h${to}"`));
    return last?.includes('"relay":') === true;
  }

  /** The object is larger than a stream's first window. */
  async function replicates(from: number): Promise<void> {
    const data = { text: randomBytes(300_000).toString('hex') };
    const { value: written } = await eventually(`a write at h${from}`, WAIT_MS, async () =>
      (await cluster.api(from)).call('POST', CONFIG_MAPS, { metadata: { generateName: 'large-' }, data }),
    );
    for (const host of HOSTS) {
      await eventually(`h${host} has the write of h${from}`, WAIT_MS, async () => {
        return (await (await cluster.api(host)).get(`${CONFIG_MAPS}/${written.metadata.name}`)).data.text === data.text;
      });
    }
  }

  async function work(): Promise<void> {
    await eventually('a relayed connection', WAIT_MS, async () => (await isRelayed(2, 3)) && isRelayed(3, 2));
    for (const at of HOSTS) {
      await replicates(at);
      for (const on of HOSTS) {
        await eventually(`h${at} has the log of the pod on h${on}`, WAIT_MS, async () => {
          return (await (await cluster.api(at)).send('GET', `${PODS}/web-${on}/log`)).text === `${PAGE_TEXT}h${on}\n`;
        });
      }
    }
    await sites.allReach();
  }

  it('work together when a home of this build joins the previous release', async () => {
    for (const { env } of cluster.agents) env['SKEIN_LOG_FORMAT'] = 'json';
    for (const host of [SERVER, 3]) cluster.agent(host).main = PREVIOUS;
    await cluster.startAgents();
    await sites.deploy();
    await work();
  });

  it('work together through an upgraded server', async () => {
    await restart(SERVER, MAIN);
    await work();
  });

  it('work together when only the server is upgraded', async () => {
    await restart(2, PREVIOUS);
    await work();
  });

  it('work together when only the homes are upgraded', async () => {
    await restart(SERVER, PREVIOUS);
    for (const host of [2, 3]) await restart(host, MAIN);
    await work();
  });

  it('work together when the upgrade is complete', async () => {
    await restart(SERVER, MAIN);
    await work();
  });
});
