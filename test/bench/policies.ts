/** From the write of one change to the packet filter that holds it, with 1,000 NetworkPolicies on the pods of one node. */
import { systemClock } from '../../src/base/clock.js';
import { systemCommand, type Command } from '../../src/platform/host/command.js';
import { silentLogger } from '../../src/base/log.js';
import { noMetrics } from '../../src/base/metrics.js';
import { seededRandom } from '../../src/base/random.js';
import { NAMESPACES, NETWORKPOLICIES, NODES, PODS } from '../../src/api/resource.js';
import type { Pod } from '../../src/api/types/core-v1.js';
import type { NetworkPolicy } from '../../src/api/types/networking-v1.js';
import { Informer } from '../../src/client/informer.js';
import { KernelEvents } from '../../src/node/network/kernel-events.js';
import { PolicyEnforcer } from '../../src/node/policy/enforcer.js';
import { TABLE_EVENTS } from '../../src/node/policy/nftables.js';
import { MemoryClient } from '../simulator/memory-client.js';
import { median, round, type Bench, type Context, type Figure } from './bench.js';

const POLICIES = 1000;
const PODS_IN_ALL = 5000;
const PODS_HERE = 100;
const APPS = 50;
const NAMESPACE_COUNT = 10;

const namespaceOf = (i: number) => `ns${i % NAMESPACE_COUNT}`;

function pod(i: number): Pod {
  return {
    metadata: { name: `pod-${i}`, namespace: namespaceOf(i), uid: `pod-${i}`, labels: { app: `app${i % APPS}` } },
    spec: { nodeName: i < PODS_HERE ? 'here' : `n${i % 50}`, containers: [] },
    status: { phase: 'Running', podIPs: [{ ip: `10.244.${i >> 7}.${(i & 127) + 2}` }] },
  };
}

/** All of them select pods of this node: others would cost it nothing. */
function policy(i: number, port = 80): NetworkPolicy {
  return {
    metadata: { name: `policy-${i}`, namespace: namespaceOf(i), uid: `policy-${i}` },
    spec: {
      podSelector: { matchLabels: { app: `app${i % APPS}` } },
      policyTypes: ['Ingress'],
      ingress: [
        {
          from: [{ namespaceSelector: {}, podSelector: { matchLabels: { app: `app${(i * 7) % APPS}` } } }],
          ports: [{ port: port + i }],
        },
      ],
    },
  };
}

async function run(context: Context): Promise<Figure[]> {
  const namespace = `skbench${process.pid}`;
  let written: () => void = () => undefined;
  const command: Command = {
    run: async (program, args, options) => {
      const result = await systemCommand.run('nsenter', [`--net=/run/netns/${namespace}`, program, ...args], options);
      if (options?.input !== undefined && result.code === 0) written();
      return result;
    },
  };
  await systemCommand.run('ip', ['netns', 'add', namespace]);
  context.defer(() => systemCommand.run('ip', ['netns', 'del', namespace]));

  const client = new MemoryClient({ clock: systemClock, random: seededRandom(1) });
  client.seed(NODES, { metadata: { name: 'here' } });
  for (let i = 0; i < NAMESPACE_COUNT; i++) {
    client.seed(NAMESPACES, { metadata: { name: `ns${i}`, labels: {} } });
  }
  for (let i = 0; i < PODS_IN_ALL; i++) client.seed(PODS, pod(i));
  for (let i = 0; i < POLICIES; i++) client.seed(NETWORKPOLICIES, policy(i));
  const base = { client, clock: systemClock, log: silentLogger, metrics: noMetrics };
  const nodes = new Informer(base, NODES);
  await nodes.start();
  context.defer(() => nodes.stop());
  const deps = {
    ...base,
    command,
    nodes,
    isCurrent: () => true,
    tableEvents: new KernelEvents(base, TABLE_EVENTS),
    sandboxes: () => Promise.resolve([]),
    nodeEvent: () => undefined,
  };
  const enforcer = new PolicyEnforcer(deps, { nodeName: 'here', verifyMs: 3_600_000 });
  context.defer(() => enforcer.stop());

  const timed = async (change: () => unknown) => {
    const beganMs = performance.now();
    const done = new Promise<void>((resolve) => (written = resolve));
    await change();
    await done;
    return round(performance.now() - beganMs);
  };
  const several = async (change: (i: number) => unknown) => {
    const samples: number[] = [];
    for (let i = 0; i < 7; i++) samples.push(await timed(() => change(i)));
    return samples;
  };
  const firstMs = await timed(() => enforcer.start());
  const changes = {
    'a policy changes': await several((i) => {
      const { metadata, spec } = policy(i, 9000);
      return client.patch(NETWORKPOLICIES, metadata.namespace ?? '', metadata.name ?? '', 'merge', { spec });
    }),
    'a pod appears elsewhere': await several((i) => client.seed(PODS, pod(PODS_IN_ALL + i))),
  };
  const what = `${POLICIES} policies on ${PODS_HERE} pods, ${PODS_IN_ALL} pods in all`;
  return [
    { what: `${what}, first sync`, unit: 'ms', better: 'lower', skein: firstMs },
    ...Object.entries(changes).map(([change, samples]): Figure => ({
      what: `${what}, ${change}`,
      unit: 'ms',
      better: 'lower',
      skein: median(samples),
      samples,
      goal: { text: '≤ 200 ms', atMost: 200, of: 'value' },
    })),
  ];
}

export const policies: Bench = {
  name: 'policies',
  about: 'from a change to the packet filter that holds it, with 1,000 NetworkPolicies',
  hosts: true,
  limitSeconds: 120,
  run,
};
