/** A namespace with costly objects pays for them itself: they are left out, oldest kept first, and other namespaces are served. */
import assert from 'node:assert/strict';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom } from '../../../src/base/random.js';
import { atOnce } from '../../../src/base/steps.js';
import { attach } from '../../../src/api/gateway/attachment.js';
import { OVER_BUDGET } from '../../../src/api/skein/namespace-budget.js';
import { keyOf, type KubeObject, type Stored } from '../../../src/api/object.js';
import { EVENTS, NODES, PODS } from '../../../src/api/resource.js';
import type { Pod, Service } from '../../../src/api/types/core-v1.js';
import type { Gateway, HTTPRoute } from '../../../src/api/types/gateway-v1.js';
import type { Ingress, NetworkPolicy } from '../../../src/api/types/networking-v1.js';
import type { Lister } from '../../../src/client/informer.js';
import type { Problem } from '../../../src/client/problem-reporter.js';
import { NONE_QUARANTINED, SharedWork, type IsQuarantined } from '../../../src/client/shared-work.js';
import { unsupervised, type Supervisor } from '../../../src/client/supervisor.js';
import { ClusterState } from '../../../src/control/scheduler/cluster-state.js';
import { podAffinity } from '../../../src/control/scheduler/filters/pod-affinity.js';
import { podInfoOf } from '../../../src/control/scheduler/pod-info.js';
import { createScheduler } from '../../../src/control/scheduler/scheduler.js';
import { admitRouting } from '../../../src/node/ingress/cost.js';
import { ingressSteps } from '../../../src/node/ingress/from-ingresses.js';
import { PolicyCompiler } from '../../../src/node/policy/compiler.js';
import { PodDirectory } from '../../../src/node/policy/pod-directory.js';
import { NO_RESERVATIONS } from '../../../src/node/proxy/claims.js';
import { PROXY_BUDGET } from '../../../src/node/proxy/cost.js';
import { StateTracker } from '../../../src/node/proxy/tracker.js';
import { MemoryClient } from '../../simulator/memory-client.js';
import { node } from '../control/scheduler/objects.js';
import { passes } from '../node/policy/interpreter.js';
import { FUZZ_SCALE, FUZZ_SEED } from './fuzz.js';
import { excessGrowth, times } from './growth.js';
import { addressOf } from './large-objects.js';
import { ingressOf, metadataOf, podWithTerms, policyOf, runningPod, serviceOf, sliceOf } from './tenant-objects.js';
import { waiter } from '../../support/eventually.js';
import { stored } from '../../support/stored.js';

const overBudget = (problems: readonly Problem[]) =>
  problems.filter(({ reason }) => reason === OVER_BUDGET).map(({ object }) => keyOf(object));

const byKey = <T extends KubeObject>(all: readonly T[]) => new Map(all.map((one) => [keyOf(one), one]));

const lister = <T extends KubeObject>(all: ReadonlyMap<string, T>): Lister<T> => ({
  get: (namespace, name) => all.get(`${namespace}/${name}`),
  list: () => [...all.values()],
  byIndex: (_, key) => [all.get(key)].filter((one) => one !== undefined),
});

describe('budgets of namespaces', function () {
  this.timeout(300_000 * FUZZ_SCALE);

  describe('in the proxy', () => {
    function trackerOf(services: readonly Service[], endpoints = 1, pods: readonly Pod[] = []) {
      const slices = lister(byKey(services.map((one) => sliceOf(one, endpoints))));
      const stored = byKey(services);
      const tracker = new StateTracker({ services: lister(stored), slices, pods: lister(byKey(pods)) }, 'here');
      tracker.markAll();
      return Object.assign(tracker, { stored });
    }
    const served = (tracker: StateTracker) => [
      ...new Set(tracker.build().services.map(({ name }) => name.split(':')[0])),
    ];

    it('leave out Services whose ports times addresses are too many', () => {
      const tracker = trackerOf([...times(9, (i) => serviceOf('big', i, 200, 490)), serviceOf('shop', 9)]);
      assert.deepEqual(served(tracker), ['shop/o9']);
      assert.equal(overBudget(tracker.build().problems).length, 9);
    });

    it('keep the oldest in any order of arrival, and serve the next when an older one goes', () => {
      const services = [2, 0, 1].map((i) => serviceOf('big', i, 100, 120)).concat(serviceOf('big', 3));
      const tracker = trackerOf(services);
      assert.deepEqual(served(tracker), ['big/o0', 'big/o1', 'big/o3']);
      tracker.stored.delete('big/o0');
      tracker.mark('big/o0');
      assert.deepEqual(served(tracker), ['big/o1', 'big/o2', 'big/o3']);
    });

    it('have room for 300 Services with 30,000 endpoints, and for 5,000 small ones', () => {
      assert.deepEqual(
        trackerOf(
          times(300, (i) => serviceOf('a', i)),
          100,
        ).build().problems,
        [],
      );
      assert.deepEqual(
        trackerOf(
          times(5_000, (i) => serviceOf('a', i, 2)),
          2,
        ).build().problems,
        [],
      );
    });

    it('count host ports', () => {
      const ports = times(10_001, (i) => ({ containerPort: 80, hostPort: i + 1 }));
      const pod = { ...runningPod('big', 0), spec: { nodeName: 'here', containers: [{ name: 'c', ports }] } };
      const { hostPorts, problems } = trackerOf([], 1, [pod]).build();
      assert.deepEqual([hostPorts, overBudget(problems)], [[], ['big/o0']]);
    });

    it('bound the rules of any products of sizes', () => {
      const random = seededRandom(FUZZ_SEED);
      const size = (most: number) => Math.floor(most ** random.next());
      for (let round = 0; round < 4 * FUZZ_SCALE; round++) {
        const big = times(size(40), (i) => serviceOf('big', i, size(1_000), size(1_000)));
        const { services } = trackerOf([...big, serviceOf('shop', 40)], size(300)).build();
        const rules = services.reduce((sum, port) => sum + 1 + port.externalIps.length + port.cluster.length, 0);
        assert.ok(rules <= PROXY_BUDGET.limit + 301, `SKEIN_PROPERTY_SEED=${FUZZ_SEED}: ${rules} rules`);
        assert.ok(services.some(({ name }) => name === 'shop/o40:p0'));
      }
    });

    it('charge the work on each Service to it, skip a quarantined one, and blame shared work on a costly namespace only', async () => {
      const charged: string[] = [];
      const supervisor: Supervisor = {
        ...unsupervised,
        isQuarantined: ({ key }) => key === 'shop/o3',
        runSync: ({ component, key }, step) => (charged.push(`${component} ${key}`), step()),
      };
      const work = new SharedWork({ clock: systemClock, supervisor }, 'proxy');
      const small = [serviceOf('shop', 2), serviceOf('shop', 3)];
      const tracker = trackerOf([serviceOf('big', 0), serviceOf('big', 1, 100, 100), ...small]);
      const { suspect, problems } = await work.run(tracker.steps(NO_RESERVATIONS, work.isQuarantined));
      assert.deepEqual(charged, ['proxy big/o0', 'proxy big/o1', 'proxy shop/o2']);
      assert.deepEqual(
        problems.map(({ object }) => keyOf(object)),
        ['shop/o3'],
      );
      assert.equal(suspect?.subject.object.metadata.uid, 'big-1');
      assert.deepEqual([work.nextPassInMs(60_000), work.nextPassInMs(60_000)], [5_000, 60_000]);
      assert.equal(trackerOf(small).build().suspect, undefined);
    });
  });

  describe('for NetworkPolicies', () => {
    function compile(
      policies: readonly Stored<NetworkPolicy>[],
      all: readonly Stored<Pod>[],
      isQuarantined?: IsQuarantined,
    ) {
      const pods = new PodDirectory();
      for (const pod of all) pods.upsert(pod);
      const namespaces = [...new Set(all.map(({ metadata }) => metadata.namespace))].map((name) =>
        stored({
          metadata: { name },
        }),
      );
      const world = { node: 'here', policies, namespaces, pods, nodeAddresses: [] };
      const { table, problems } = atOnce(new PolicyCompiler().steps(world, [], isQuarantined));
      const reaches = (pod: number, port = 1_000 + pod) =>
        passes(table, { from: addressOf(0), to: addressOf(pod + 1, 14), protocol: 'TCP', port });
      return { table, reaches, leftOut: overBudget(problems) };
    }
    const pods = [...times(100, (i) => runningPod('big', i)), runningPod('shop', 100)];

    it('close a policy whose size times its pods is too much, and enforce the others', () => {
      const policies = [policyOf('big', 0, 22_000), policyOf('big', 1, 1, 80), policyOf('shop', 2, 1)];
      const { reaches, leftOut } = compile(policies, pods);
      assert.deepEqual([leftOut, reaches(0), reaches(0, 80), reaches(100)], [['big/o0'], false, true, true]);
      assert.equal(compile(policies.slice(0, 1), pods).reaches(0, 80), false, 'it isolates by itself');
    });

    it('have room for a long list of addresses that all pods share', () => {
      const { table, reaches, leftOut } = compile([policyOf('big', 0, 10_000, 80)], pods);
      assert.deepEqual([leftOut, table.chains.size, reaches(7, 80)], [[], 1, true]);
    });

    it('make a newer policy pay for the copies of an older one that it causes', () => {
      const forOne = (i: number): Stored<NetworkPolicy> => {
        const { metadata, spec } = policyOf('big', i + 1, 1, 2_000 + i);
        return { metadata, spec: { ...spec, podSelector: { matchLabels: { app: `a${i}` } } } };
      };
      const { leftOut, reaches } = compile([...times(100, forOne), policyOf('big', 0, 10_000, 80)], pods);
      assert.deepEqual([reaches(99, 80), reaches(0, 2_000), reaches(99, 2_099)], [true, true, false]);
      assert.equal(leftOut.at(-1), 'big/o100');
    });

    it('have room for 1,000 policies of one namespace that each name 100 of 5,000 pods', () => {
      const labelled = times(5_000, (i) => {
        const pod = runningPod('a', i, i < 100 ? 'here' : 'there');
        return { ...pod, metadata: { ...pod.metadata, labels: { app: `a${i % 50}` } } };
      });
      const policies = times(1_000, (i): Stored<NetworkPolicy> => {
        const podSelector = { matchLabels: { app: `a${i % 50}` } };
        const ingress = [{ from: [{ namespaceSelector: {}, podSelector }], ports: [{ port: i + 1 }] }];
        return stored<NetworkPolicy>({ metadata: metadataOf('a', i), spec: { podSelector, ingress } });
      });
      assert.deepEqual(compile(policies, labelled).leftOut, []);
    });

    it('count the pods in sets', () => {
      const from = (i: number) => [{ podSelector: { matchExpressions: [{ key: `k${i}`, operator: 'DoesNotExist' }] } }];
      const policy = {
        metadata: metadataOf('a', 0),
        spec: { podSelector: {}, ingress: times(1_000, (i) => ({ from: from(i) })) },
      };
      assert.deepEqual(
        compile(
          [stored<NetworkPolicy>(policy)],
          times(500, (i) => runningPod('a', i, i ? 'there' : 'here')),
        ).leftOut,
        ['a/o0'],
      );
    });

    it('isolate all pods of the namespace if a pod selector is too costly, and none of another', () => {
      const matchExpressions = times(60_000, (i) => ({ key: `k${i}`, operator: 'Exists' }));
      const policy = { metadata: metadataOf('big', 0), spec: { podSelector: { matchExpressions } } };
      const { leftOut, reaches } = compile([stored<NetworkPolicy>(policy)], pods);
      assert.deepEqual([leftOut, reaches(0), reaches(100)], [['big/o0'], false, true]);
    });

    it('close a quarantined policy', () => {
      const reaches = (quarantined: boolean) => compile([policyOf('shop', 0, 1)], pods, () => quarantined).reaches(100);
      assert.deepEqual([reaches(false), reaches(true)], [true, false]);
    });

    it('keep the work linear when a policy and its pods both grow tenfold', async () => {
      const excess = await excessGrowth(20, (size) => {
        const world = [[policyOf('big', 0, 100 * size)], times(size, (i) => runningPod('big', i))] as const;
        return () => compile(...world);
      });
      assert.equal(excess, undefined);
    });
  });

  describe('for Ingresses and Gateways', () => {
    const NOTHING = { ingresses: [], gateways: [], httpRoutes: [], grpcRoutes: [], tlsRoutes: [] };
    const admit = (ingresses: readonly Ingress[], endpoints = 2) =>
      atOnce(
        admitRouting(
          { ...NOTHING, ingresses },
          { countEndpoints: () => endpoints, secretOf: () => undefined },
          NONE_QUARANTINED,
        ),
      );
    const full = times(5, (i) => ingressOf('big', i, 99, 49));
    const GUARDED = { 'allowlist-source-range': '192.0.2.0/24' };

    it('leave out the newest Ingresses of a namespace', () => {
      const { ingresses, problems } = admit([ingressOf('big', 5, 99, 49), ingressOf('shop', 6), ...full]);
      assert.deepEqual(ingresses.map(keyOf), ['shop/o6', ...full.map(keyOf)]);
      assert.deepEqual(
        problems.map(({ owner, reason }) => [owner, reason]),
        [['big/o5', OVER_BUDGET]],
      );
    });

    it('have room for 5,000 Ingresses, and count their endpoints', () => {
      const many = times(5_000, (i) => ingressOf('a', i, 2));
      assert.deepEqual(admit(many, 10).problems, []);
      assert.notEqual(admit(many, 1_000).problems.length, 0);
    });

    it('answer 503 for a protected Ingress that is left out', () => {
      const guarded = ingressOf('big', 5, 30, 30, GUARDED);
      const { ingresses, closed } = admit([...full, guarded]);
      assert.ok(ingresses.includes(guarded));
      const { routes } = atOnce(ingressSteps([guarded], () => undefined, { httpPort: 80, httpsPort: 443 }, closed));
      assert.equal(routes.filter(({ options, targets }) => options.closed && targets.length === 0).length, 930);
    });

    it('serve no Ingress of a namespace whose protected paths cannot all be closed', () => {
      const guarded = times(6, (i) => ingressOf('big', 5 + i, 99, 49, GUARDED));
      assert.deepEqual(admit([...full, ...guarded, ingressOf('shop', 11)]).ingresses.map(keyOf), ['shop/o11']);
    });

    it('do not accept a route whose listeners times hosts times matches are too many', () => {
      const listeners = times(64, (i) => ({ name: `l${i}`, port: 8_000 + i, protocol: 'HTTP' }));
      const gateway = { metadata: metadataOf('big', 0), spec: { gatewayClassName: 'skein', listeners } } as Gateway;
      const route = (number: number, size: number) =>
        stored<HTTPRoute>({
          metadata: metadataOf('big', number),
          spec: {
            parentRefs: [{ name: 'o0' }],
            hostnames: times(size, (i) => `h${i}.example`),
            rules: [{ matches: times(4 * size, (i) => ({ path: { value: `/${i}` } })) }],
          },
        });
      const httpRoutes = [route(1, 16), route(2, 1)];
      const { parents } = attach({
        ...NOTHING,
        classes: [{ metadata: { name: 'skein' }, spec: { controllerName: 'skein.dev/gateway' } }],
        gateways: [gateway],
        httpRoutes,
        grants: [],
        reservedPorts: new Set(),
        labelsOf: () => ({}),
        hasService: () => true,
        secretOf: () => undefined,
      });
      const verdicts = httpRoutes.map((one) => parents.get(one)?.[0]?.accepted);
      assert.deepEqual(
        verdicts.map((one) => (one?.ok ? 'accepted' : one?.reason)),
        [OVER_BUDGET, 'accepted'],
      );
    });
  });

  describe('in the scheduler', () => {
    /** Fourteen of these fit in the budget. */
    const heavy = (i: number, nodeName?: string) => podWithTerms('big', i, 220, nodeName);

    it('count the terms of the oldest pods in any order of arrival, and charge the look at them to their namespace', () => {
      const [charged, ignored] = [new Set<string | undefined>(), [] as string[]];
      const state = new ClusterState({
        hooks: {
          charge: ({ metadata }, work) => (charged.add(metadata.namespace), work()),
          isQuarantined: () => false,
          onIgnored: (pod) => ignored.push(keyOf(pod)),
        },
      });
      state.upsertNode(node('n', {}, { labels: { rack: 'r' } }));
      const infos = times(15, (i) => podInfoOf(heavy(i, 'n')));
      for (const info of infos.toReversed()) state.setPod(info, 'n');
      state.terms.settle();
      assert.deepEqual([ignored, infos.findIndex((info) => state.terms.isIgnored(info))], [['big/o14'], 14]);
      charged.clear();
      const verdict = podAffinity.prepare(podInfoOf(podWithTerms('shop', 0, 0)), state)?.check(state.nodes[0]!);
      assert.deepEqual([verdict?.ok, [...charged]], [false, ['big']]);
      state.removePod('big/o0');
      state.terms.settle();
      assert.ok(!state.terms.isIgnored(infos[14]!));
    });

    it("keep another namespace's decision as cheap when the terms grow tenfold", async () => {
      const excess = await excessGrowth(15, (size) => {
        const state = new ClusterState();
        state.upsertNode(node('n'));
        for (let i = 0; i < size; i++) state.setPod(podInfoOf(heavy(i, 'n')), 'n');
        state.terms.settle();
        const found = state.terms.meaning(podInfoOf(podWithTerms('shop', 0, 0)), true, state.namespaceLabels);
        assert.equal(found.length, 14 * 220);
        return () => podAffinity.prepare(podInfoOf(podWithTerms('shop', 0, 0)), state);
      });
      assert.equal(excess, undefined);
    });

    it('refuse pods with too many terms, say so, and place them when there is room', async () => {
      const deps = { clock: systemClock, log: silentLogger, metrics: noMetrics, random: seededRandom(1) };
      const client = new MemoryClient(deps);
      client.seed(NODES, node('n'));
      for (const pod of [...times(14, (i) => heavy(i, 'n')), heavy(14), podWithTerms('shop', 17, 1)])
        client.seed(PODS, pod);
      for (const pod of [podWithTerms('big', 15, 7_000), podWithTerms('big', 16, 7_000, 'n')]) client.seed(PODS, pod);
      const scheduler = createScheduler({ ...deps, client }, { initialBackoffMs: 5, maxBackoffMs: 20 });
      const isPlaced = (uid: string) => client.all(PODS).some((pod) => pod.metadata.uid === uid && pod.spec?.nodeName);
      const told = (name: string) =>
        client.all(EVENTS).find(({ type, involvedObject }) => type === 'Warning' && involvedObject.name === name)
          ?.message ?? '';
      const until = waiter(60_000, { pollMs: 5, failOnError: true });
      await scheduler.start();
      try {
        await until(() => isPlaced('shop-17') && ['o14', 'o15', 'o16'].every(told));
        assert.match(told('o14'), /does not fit in the namespace's budget for inter-pod affinity terms/);
        assert.match(told('o15'), /^0\/1 nodes are available: .* exceed 2000 units/);
        assert.match(told('o16'), /without regard to this pod's affinity terms/);
        await client.delete(PODS, 'big', 'o0', { gracePeriodSeconds: 0 });
        await until(() => isPlaced('big-14'));
        assert.ok(!isPlaced('big-15'));
      } finally {
        await scheduler.stop();
      }
    });
  });
});
