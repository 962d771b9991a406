/** One object's fault costs only that object, with the real iptables and nft in a network namespace. */
import assert from 'node:assert/strict';
import { systemClock } from '../../../src/base/clock.js';
import { silentLogger } from '../../../src/base/log.js';
import { noMetrics } from '../../../src/base/metrics.js';
import { seededRandom } from '../../../src/base/random.js';
import { keyOf, type KubeObject } from '../../../src/api/object.js';
import { ENDPOINTSLICES, NAMESPACES, NETWORKPOLICIES, NODES, PODS, SERVICES } from '../../../src/api/resource.js';
import type { ServiceSpec } from '../../../src/api/types/core-v1.js';
import { Informer } from '../../../src/client/informer.js';
import { runOrThrow, type Command } from '../../../src/platform/host/command.js';
import { ownProgram } from '../../../src/platform/host/programs.js';
import { iptablesProblem } from '../../../src/installation/iptables-support.js';
import { PolicyEnforcer } from '../../../src/node/policy/enforcer.js';
import { createProxy } from '../../../src/node/proxy/proxy.js';
import { MemoryClient } from '../../simulator/memory-client.js';
import { serviceOf } from '../../unit/fuzz/tenant-objects.js';
import { TwoNodes } from './lab.js';
import { waiter } from '../../support/eventually.js';

describe('faulty objects on a node', function () {
  this.timeout(120_000);
  const lab = new TwoNodes();
  const client = new MemoryClient({ clock: systemClock, random: seededRandom(1) });
  const events = new Map<string, string>();
  const recorder = {
    event: (object: KubeObject, _: string, reason: string, message: string) =>
      void events.set(keyOf(object), `${reason}: ${message}`),
  };
  /** A machine without SCTP: the real programs are given a match that they do not have. */
  const command: Command = {
    run: (program, args, options) =>
      lab.commandOf(1).run(program, args, {
        ...options,
        input: (options?.input ?? '').replace(/(?<=-m )sctp|sctp(?= dport)/g, 'absent'),
      }),
  };
  const deps = { client, clock: systemClock, log: silentLogger, metrics: noMetrics, command, recorder };
  const nodes = new Informer(deps, NODES);
  const running: { stop(): Promise<void> }[] = [nodes];
  const output = (program: string, ...args: string[]) => runOrThrow(lab.commandOf(1), ownProgram(program), args);

  const until = waiter(90_000, { pollMs: 20, failOnError: true, describe: () => [...events].join('\n') });

  before(async function () {
    if (process.getuid?.() !== 0) {
      process.stderr.write('SKIPPED: needs root for network namespaces\n');
      this.skip();
    }
    await lab.open();
    client.seed(NODES, {
      metadata: { name: 'n1' },
      status: { addresses: [{ type: 'InternalIP', address: '192.0.2.1' }] },
    });
    await nodes.start();
  });

  after(async () => {
    for (const service of running.toReversed()) await service.stop();
    await lab.close();
  });

  it('the preflight check finds a kernel without a match that rules need', async () => {
    const without: Command = {
      run: (program, args, options) =>
        command.run(program, args, { input: (options?.input ?? '').replace('-m comment', '-m absent') }),
    };
    assert.equal(await iptablesProblem(command), undefined);
    assert.match((await iptablesProblem(without)) ?? '', /absent/);
  });

  describe('Services', () => {
    let count = 0;
    function seed(key: string, spec: ServiceSpec, ip?: string): void {
      const [namespace = '', name = ''] = key.split('/');
      const { ports = [{ port: 80, protocol: 'TCP' }] } = spec;
      client.seed(SERVICES, {
        metadata: { namespace, name, creationTimestamp: `2025-01-01T00:00:${10 + count}Z` },
        spec: { clusterIP: `10.96.7.${24 + count++}`, ports, ...spec },
        status: { loadBalancer: { ingress: ip ? [{ ip }] : [] } },
      });
      client.seed(ENDPOINTSLICES, {
        metadata: { namespace, name, labels: { 'kubernetes.io/service-name': name } },
        addressType: 'IPv4',
        ports: [{ port: 8080, protocol: ports[0]?.protocol ?? 'TCP' }],
        endpoints: [{ addresses: ['10.244.1.2'] }],
      });
    }
    /** Who the rules lead an address to. */
    const served = async () =>
      [...(await output('iptables-save', '-t', 'nat')).matchAll(/^-A KUBE-SERVICES -d (\S+)\/32 .*--comment "(\S+)/gm)]
        .map(([, ip, name]) => `${name} ${ip}`)
        .toSorted();

    before(async () => {
      seed('a/good', { type: 'LoadBalancer' }, '198.51.100.1');
      seed('b/octal', { clusterIP: '10.96.7.030' });
      seed(
        'b/ranges',
        { type: 'LoadBalancer', loadBalancerSourceRanges: ['192.0.2.0/33', '192.0.2.0/24\n-F'] },
        '198.51.100.2',
      );
      seed('b/sctp', { ports: [{ port: 80, protocol: 'SCTP' }] });
      seed('b/thief', { externalIPs: ['10.96.7.24', '198.51.100.1', '10.244.1.9', '198.51.100.3'] });
      seed('b/api', { externalIPs: ['192.0.2.1'], ports: [{ port: 6443, protocol: 'TCP' }] });
      const proxy = createProxy(
        { ...deps, nodes },
        { mode: 'iptables', nodeName: 'n1', serviceCidr: '10.96.0.0/12', machinePorts: [6443] },
      );
      running.push(proxy);
      await proxy.start();
      await until(async () => events.size >= 5 && (await served()).length > 0);
    });

    it('are served but for what is invalid, refused by iptables, or belongs to others', async () => {
      assert.deepEqual(await served(), [
        'a/good 10.96.7.24',
        'a/good 198.51.100.1',
        'b/api 10.96.7.29',
        'b/ranges 10.96.7.26',
        'b/thief 10.96.7.28',
        'b/thief 198.51.100.3',
      ]);
      assert.doesNotMatch(await output('iptables-save'), /KUBE-TRIAL/);
    });

    it('get an Event that says what was left out', () => {
      const { 'b/sctp': sctp = '', ...others } = Object.fromEntries([...events].filter(([key]) => !key.endsWith('/p')));
      assert.match(sctp, /^RulesRejected: this node cannot apply its rules: .*absent/);
      assert.deepEqual(others, {
        'b/octal': 'InvalidService: the cluster IP "10.96.7.030" is not a valid IP address and is ignored',
        'b/ranges': 'InvalidService: the source range "192.0.2.0/33" is not a valid CIDR and admits no client',
        'b/thief':
          'AddressConflict: port 80/TCP of 10.96.7.24 is not served: the address is in the range of pods or Services',
        'b/api': 'AddressConflict: port 6443/TCP of 192.0.2.1 is not served: the port is reserved on nodes',
      });
    });

    it('do not hold up a later Service, and are served once corrected', async () => {
      seed('c/later', {});
      await until(async () => (await served()).includes('c/later 10.96.7.30'));
      await client.patch(SERVICES, 'b', 'sctp', 'merge', { spec: { ports: [{ port: 80, protocol: 'TCP' }] } });
      await until(async () => /-d 10\.96\.7\.27\/32 -p tcp/.test(await output('iptables-save')));
    });

    it("are left out past their namespace's budget, while later ones of other namespaces are served", async () => {
      for (let i = 0; i < 9; i++) client.seed(SERVICES, serviceOf('big', i, 200, 490));
      seed('c/last', {});
      await until(async () => events.has('big/o8') && (await served()).includes('c/last 10.96.7.31'));
      assert.match(events.get('big/o0') ?? '', /^NamespaceOverBudget: the Service is not served/);
      assert.doesNotMatch(await output('iptables-save'), /big\//);
    });

    it("have kube-proxy's conntrack timeouts", async () => {
      const keys = ['established', 'close_wait'].map((state) => `net.netfilter.nf_conntrack_tcp_timeout_${state}`);
      assert.equal(await output('sysctl', '-n', ...keys), '86400\n3600\n');
    });
  });

  it('a NetworkPolicy that nft refuses isolates its pods, and the others are enforced', async () => {
    for (const [namespace, ip, protocol] of [
      ['x', '10.244.1.2', 'SCTP'],
      ['y', '10.244.1.3', 'TCP'],
    ] as const) {
      client.seed(NAMESPACES, { metadata: { name: namespace } });
      client.seed(PODS, {
        metadata: { namespace, name: 'p' },
        spec: { nodeName: 'n1', containers: [] },
        status: { podIPs: [{ ip }] },
      });
      client.seed(NETWORKPOLICIES, {
        metadata: { namespace, name: 'p' },
        spec: { podSelector: {}, ingress: [{ ports: [{ protocol, port: 80 }] }] },
      });
    }
    const nothing = () => Promise.resolve();
    const tableEvents = { start: nothing, stop: nothing, onChange: () => undefined };
    const enforcer = new PolicyEnforcer(
      {
        ...deps,
        nodes,
        tableEvents,
        sandboxes: () => Promise.resolve([]),
        isCurrent: () => true,
        nodeEvent: () => undefined,
      },
      { nodeName: 'n1' },
    );
    running.push(enforcer);
    await enforcer.start();
    await until(
      async () => events.has('x/p') && (await output('nft', 'list', 'ruleset')).includes('10.244.1.3 : jump'),
    );
    assert.match(events.get('x/p') ?? '', /^RulesRejected: the policy isolates its pods and allows nothing/);
    const table = (await output('nft', 'list', 'table', 'inet', 'skein-policy')).replace(/\s+/g, ' ');
    const rulesOf = (ip: string) =>
      new RegExp(`chain ${new RegExp(`${ip} : jump ([\\w-]+)`).exec(table)?.[1]} \\{ (.*?) \\}`).exec(table)?.[1];
    assert.deepEqual([rulesOf('10.244.1.2'), rulesOf('10.244.1.3')], ['drop', 'tcp dport 80 return drop']);
    assert.ok(!events.has('y/p'));
  });
});
