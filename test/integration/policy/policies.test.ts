/** NetworkPolicies by real packets: in each case every pod and both nodes try every other one, by TCP and UDP, on two ports, by IPv4 and IPv6. */
import assert from 'node:assert/strict';
import { systemClock } from '../../../src/base/clock.js';
import { NAMESPACES, NETWORKPOLICIES, PODS } from '../../../src/api/resource.js';
import type { NetworkPolicy } from '../../../src/api/types/networking-v1.js';
import { ALL_CASES, type PolicyCase } from './cases.js';
import { PolicyLab } from './policy-lab.js';

const PATIENCE_MS = 20_000;
/** Policies that come and go under traffic. */
const CHANGES = 40;

describe('NetworkPolicies between pods on two nodes', function () {
  this.timeout(60_000);
  const lab = new PolicyLab();

  before(async function () {
    if (process.getuid?.() !== 0) {
      process.stderr.write('SKIPPED: needs root for network namespaces\n');
      this.skip();
    }
    await lab.open();
  });
  after(() => lab.close());

  async function holds(allows: PolicyCase['allows']): Promise<void> {
    await lab.settled();
    // Labels take effect a moment after they are written.
    const end = systemClock.monotonicMs() + PATIENCE_MS;
    let differences = await lab.differences(allows);
    while (differences.length > 0 && systemClock.monotonicMs() < end) differences = await lab.differences(allows);
    assert.deepEqual(differences, []);
  }

  async function replace(policies: readonly NetworkPolicy[]): Promise<void> {
    for (const { metadata } of lab.client.all(NETWORKPOLICIES)) {
      await lab.client.delete(NETWORKPOLICIES, metadata.namespace ?? '', metadata.name ?? '');
    }
    for (const one of policies) await lab.client.create(NETWORKPOLICIES, one);
  }

  async function label(where: string, labels: Readonly<Record<string, string | null>>): Promise<void> {
    const [namespace = '', pod] = where.split('/');
    if (pod === undefined) await lab.client.patch(NAMESPACES, '', namespace, 'merge', { metadata: { labels } });
    else await lab.client.patch(PODS, namespace, pod, 'merge', { metadata: { labels } });
  }

  // They follow each other without a pause: each is a change of the one before.
  for (const { what, policies, labels = {}, allows } of ALL_CASES) {
    it(what, async () => {
      await replace(policies((pod) => lab.end(pod).addresses));
      for (const [where, added] of Object.entries(labels)) await label(where, added);
      await holds(allows);
      for (const [where, added] of Object.entries(labels)) {
        const name = where.split('/')[1];
        const before = Object.keys(added).map((key) => [key, key === 'pod' && name ? name : null]);
        await label(where, Object.fromEntries(before) as Record<string, string | null>);
      }
    });
  }

  it('neither refuses nor lets through for a moment, while other policies change and enforcers start anew', async () => {
    const only = (from: string, port: number): NetworkPolicy => ({
      metadata: { name: `${from}-${port}`, namespace: 'x' },
      spec: {
        podSelector: {},
        policyTypes: ['Ingress'],
        ingress: [{ from: [{ namespaceSelector: { matchLabels: { ns: from } } }], ports: [{ port }] }],
      },
    });
    await replace([only('y', 80)]);
    await holds(
      ({ from, to, protocol, port }) => to.ns !== 'x' || (from.ns === 'y' && protocol === 'TCP' && port === 80),
    );
    const friend = await lab.count(2, 'y/a', 'x/b');
    const stranger = await lab.count(2, 'z/a', 'x/b');
    const target = lab.end('x/b');
    let changing = true;
    const traffic = async (attempt: () => Promise<unknown>) => {
      while (changing) await attempt();
    };
    const running = [
      traffic(() => lab.end('y/a').try([['TCP', target.address, 80]], PATIENCE_MS)),
      traffic(await lab.end('y/a').open(target, 80)),
      traffic(() => lab.end('z/a').try([['TCP', target.address, 80]], 20)),
    ];
    for (let i = 0; i < CHANGES; i++) {
      await lab.client.create(NETWORKPOLICIES, only('z', 1000 + i));
      if (i % 2 === 1) await lab.client.delete(NETWORKPOLICIES, 'x', `z-${1000 + i - 1}`);
      if (i % 10 === 5) await lab.restart(2);
      await lab.settled();
    }
    changing = false;
    await Promise.all(running);
    const [{ came, went }, refused] = [await friend(), await stranger()];
    assert(came > 100, `only ${came} packets`);
    assert.equal(went, came, 'some packets of those who may were lost');
    assert(refused.came > 10, `only ${refused.came} packets of those who may not`);
    assert.equal(refused.went, 0, 'packets of those who may not got through');
  });

  it('ends what is open between pods when a policy forbids it', async () => {
    await replace([]);
    await holds(() => true);
    const ask = await lab.end('x/a').open(lab.end('y/b'), 80);
    assert.equal(await ask(), true);
    const quarantine: NetworkPolicy = {
      metadata: { name: 'quarantine', namespace: 'x' },
      spec: { podSelector: { matchLabels: { pod: 'a' } }, policyTypes: ['Ingress', 'Egress'] },
    };
    await replace([quarantine]);
    const endMs = systemClock.monotonicMs() + PATIENCE_MS;
    while (await ask()) assert(systemClock.monotonicMs() < endMs, 'the connection goes on');
  });

  it('puts its rules back at once when another program takes all away', async () => {
    const isolated: NetworkPolicy = {
      metadata: { name: 'in', namespace: 'x' },
      spec: { podSelector: {}, policyTypes: ['Ingress'] },
    };
    await replace([isolated]);
    await holds(({ to }) => to.ns !== 'x');
    const { stdout } = await lab.hosts.node(2).run('iptables-save');
    await lab.hosts.node(2).run('nft', 'flush', 'ruleset');
    await lab.hosts.commandOf(2).run('iptables-restore', [], { input: stdout });
    await holds(({ to }) => to.ns !== 'x');
  });

  it('protects a new pod before its first packet, and lets it through with that', async () => {
    const job = { podSelector: { matchLabels: { pod: 'job' } } };
    const namespaceSelector = { matchLabels: { ns: 'x' } };
    await replace([
      {
        metadata: { name: 'jobs', namespace: 'x' },
        spec: { podSelector: {}, policyTypes: ['Ingress'], ingress: [{ from: [{ ...job, namespaceSelector: {} }] }] },
      },
      {
        metadata: { name: 'job', namespace: 'z' },
        spec: { ...job, policyTypes: ['Egress'], egress: [{ to: [{ namespaceSelector }], ports: [{ port: 80 }] }] },
      },
    ]);
    const end = await lab.startPod('z', 'job', 1);
    const counted = await lab.count(2, 'z/job', 'x/b');
    const [x, y] = [lab.end('x/b').address, lab.end('y/b').address];
    assert.deepEqual(await end.try([['TCP', x, 80]], PATIENCE_MS), [true]);
    const refused = [
      ['TCP', x, 81],
      ['TCP', y, 80],
    ] as const;
    assert.deepEqual(await end.try(refused, 200), [false, false]);
    const { came, went } = await counted();
    assert(came > 0);
    assert.equal(went, came, 'packets were lost');
  });
});
