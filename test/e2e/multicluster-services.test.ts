/** A Service across two clusters with the same pod and Service ranges. Only `west` can be dialled: `east` is behind a NAT. */
import assert from 'node:assert/strict';
import { useFederation, type Member } from './harness/federation.js';
import { eventually } from '../support/eventually.js';

const WAIT_MS = 60_000;
const URL = 'http://web.default.svc.clusterset.local/';
const EXPORT = 'apiVersion: multicluster.x-k8s.io/v1beta1\nkind: ServiceExport\nmetadata: {name: web}\n';

describe('a Service across two clusters', function () {
  this.timeout(180_000);
  const federation = useFederation({ west: 2, east: 1 }, { sites: 'public:1 nat:2 nat:3' });
  const { west, east } = federation.members;

  const kubectl = (member: Member, ...args: string[]) => member.kubectlMust(member.entry.host, args);
  const pods = (member: Member) => member.readyPods(member.entry.host, 'default', 'app%3Dweb');
  const names = async (member: Member) => (await pods(member)).map(({ metadata }) => metadata.name as string);
  const get = async (member: Member, pod: string) =>
    (await kubectl(member, 'exec', pod, '--', 'timeout', '3', 'wget', '-qO-', URL)).trim();
  const exportWeb = (member: Member) =>
    eventually('the export', WAIT_MS, () =>
      member.kubectlMust(member.entry.host, ['apply', '-f', '-'], { input: EXPORT }),
    );

  /** Waits until every pod of `from` gets its answer from a pod of `to`. */
  async function answers(from: Member, to: Member): Promise<void> {
    const servers = await names(to);
    for (const pod of await names(from)) {
      await eventually(`${pod} of ${from.name} to be answered by ${to.name}`, WAIT_MS, async () =>
        servers.includes(await get(from, pod)),
      );
    }
  }

  before(async () => {
    for (const member of [west, east]) await member.applyExample(member.entry.host, 'web.yaml');
    const token = await west.skein('link', 'token', 'east', '--share', 'default');
    await east.skein('link', 'add', 'west', token, '--share', 'default');
    for (const member of [west, east]) await member.rolledOut(member.entry.host, 'default', 'web', WAIT_MS);
  });

  it('answers by its clusterset name on every node of the other cluster', async () => {
    const ranges = await Promise.all(
      [west, east].map((member) => kubectl(member, 'get', 'nodes', '-o', 'jsonpath={.items[*].spec.podCIDR}')),
    );
    assert.ok(ranges[0]!.includes(ranges[1]!), `the ranges overlap: ${ranges.join(' and ')}`);
    await exportWeb(east);
    await answers(west, east);
  });

  it('prefers local endpoints, and falls back to the other cluster', async () => {
    await exportWeb(west);
    await answers(west, west);
    // East's pods go on running, but are no longer endpoints.
    await kubectl(east, 'patch', 'service', 'web', '-p', '{"spec":{"selector":{"app":"none"}}}');
    await answers(east, west);
  });
});
