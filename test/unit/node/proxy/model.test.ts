import assert from 'node:assert/strict';
import type { Pod, Service, ServiceSpec } from '../../../../src/api/types/core-v1.js';
import type { Endpoint, EndpointSlice } from '../../../../src/api/types/discovery-v1.js';
import { requireAddress } from '../../../../src/base/ip-address.js';
import { staleFlows } from '../../../../src/node/proxy/conntrack.js';
import {
  atOwnAddress,
  healthCheckOf,
  hostPorts,
  isProxied,
  servicePorts,
  withOwnApi,
  type ProxyState,
} from '../../../../src/node/proxy/model.js';
import { portsByKey, renderBlock } from '../../../../src/node/proxy/render.js';
import { BY_SERVICE, StateTracker } from '../../../../src/node/proxy/tracker.js';
import { endpoint, servicePort, stateOf } from './states.js';

const service = (spec: Partial<ServiceSpec> = {}, metadata: object = {}): Service =>
  ({
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: 'web', namespace: 'default', ...metadata },
    spec: { clusterIP: '10.96.0.10', ports: [{ name: 'http', port: 80 }], ...spec },
  }) as Service;
const slice = (endpoints: Endpoint[], more: object = {}): EndpointSlice =>
  ({
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata: { name: 'web-1', namespace: 'default', labels: { 'kubernetes.io/service-name': 'web' } },
    addressType: 'IPv4',
    ports: [{ name: 'http', port: 8080 }],
    endpoints,
    ...more,
  }) as EndpointSlice;
const at = (ip: string, conditions: Endpoint['conditions'] = { ready: true }, nodeName = 'n1'): Endpoint =>
  ({ addresses: [ip], conditions, nodeName }) as Endpoint;
const only = (...args: Parameters<typeof servicePorts>) => {
  const [port] = servicePorts(...args);
  return port ?? assert.fail('no port');
};
const ips = (list: readonly { ip: string }[]) => list.map(({ ip }) => ip);

describe('what a proxy makes of Services and EndpointSlices', () => {
  it('leaves out those without an address of ours, and those of other proxies', () => {
    assert.equal(isProxied(service()), true);
    assert.equal(isProxied(service({ clusterIP: 'None' })), false);
    assert.equal(isProxied(service({ type: 'ExternalName' })), false);
    assert.equal(isProxied(service({ clusterIP: 'fd00::1' })), false);
    assert.equal(isProxied(service({ clusterIP: 'fd00::1', clusterIPs: ['fd00::1', '10.96.0.3'] })), true);
    assert.equal(isProxied(service({}, { labels: { 'service.kubernetes.io/service-proxy-name': 'x' } })), false);
  });

  it('leaves out Services and slices with the headless label', () => {
    const labels = { 'service.kubernetes.io/headless': '' };
    assert.equal(isProxied(service({}, { labels })), false);
    assert.deepEqual(only(service(), [slice([at('10.244.0.2')], { metadata: { labels } })], 'n1').cluster, []);
  });

  it('leaves out endpoints on loopback and link-local addresses, but for pods of the process runtime', () => {
    const endpoints = ['127.0.0.1', '169.254.0.1', '0.0.0.0', '10.244.0.02', '127.64.0.2'].map((ip) => at(ip));
    assert.deepEqual(ips(only(service(), [slice(endpoints)], 'n1').cluster), ['127.64.0.2']);
  });

  it('leaves out a Service that would need more than 100,000 rules', () => {
    const ports = Array.from({ length: 1000 }, (_, i) => ({ name: `p${i}`, port: i + 1 }));
    const served = (length: number) =>
      servicePorts(service({ ports, externalIPs: Array.from({ length }, (_, i) => `192.0.2.${i}`) }), [], 'n1').length;
    assert.deepEqual([served(99), served(100)], [1000, 0]);
  });

  it('takes source ranges from the annotation when the field has none', () => {
    const annotations = { 'service.beta.kubernetes.io/load-balancer-source-ranges': '192.0.2.7/24, 10.0.0.0/8' };
    assert.deepEqual(only(service({ type: 'LoadBalancer' }, { annotations }), [], 'n1').sourceRanges, [
      '192.0.2.0/24',
      '10.0.0.0/8',
    ]);
  });

  it('counts the ready endpoints of this node for the health check', () => {
    const local = service({ type: 'LoadBalancer', externalTrafficPolicy: 'Local', healthCheckNodePort: 30100 });
    const ending = { ready: false, serving: true, terminating: true };
    const slices = [
      slice([at('10.244.0.2'), at('10.244.0.3', ending), at('10.244.1.2', {}, 'n2')]),
      slice([at('10.244.0.2')]),
    ];
    assert.deepEqual(healthCheckOf(local, slices, 'n1', 'IPv4'), {
      service: 'default/web',
      port: 30100,
      localEndpoints: 1,
    });
    assert.equal(healthCheckOf(service(), slices, 'n1', 'IPv4'), undefined);
  });

  it('takes ready endpoints; without any, those that still serve while they end', () => {
    const serving = { ready: false, serving: true, terminating: true };
    const ending = { ready: false, serving: false, terminating: true };
    const some = [at('10.244.0.3'), at('10.244.0.2'), at('10.244.0.4', serving)];
    assert.deepEqual(ips(only(service(), [slice(some)], 'n1').cluster), ['10.244.0.2', '10.244.0.3']);
    const none = [at('10.244.0.4', serving), at('10.244.0.5', ending), at('10.244.0.6', { ready: false })];
    assert.deepEqual(ips(only(service(), [slice(none)], 'n1').cluster), ['10.244.0.4']);
    const dead = only(service(), [slice([at('10.244.0.5', ending)])], 'n1');
    assert.equal(dead.anyEndpoint, false);
    // Absent means ready.
    assert.equal(only(service(), [slice([at('10.244.0.2', {})])], 'n1').cluster.length, 1);
  });

  it('has the next few nodes stand in for an agent that answers for a Service itself', () => {
    const nodes = [1, 2, 3, 4, 5, 6].map((n) => at(`10.244.${n}.1`, { ready: true }, `n${n}`));
    const byAgents = {
      metadata: { labels: { 'endpointslice.kubernetes.io/managed-by': 'node-dns.skein.dev' } },
    };
    const local = service({ internalTrafficPolicy: 'Local' });
    const fallbacks = (node: string, more: object = byAgents, count = 6) =>
      ips(only(local, [slice(nodes.slice(0, count), more)], node).fallbacks ?? []);
    assert.deepEqual(fallbacks('n2'), ['10.244.3.1', '10.244.4.1', '10.244.5.1']);
    assert.deepEqual(fallbacks('n5'), ['10.244.6.1', '10.244.1.1', '10.244.2.1']);
    assert.deepEqual(fallbacks('n1', byAgents, 1), []);
    assert.deepEqual(fallbacks('n2', {}), []);
  });

  it("leads to this machine's API while its agent answers, and else to the others", () => {
    const cluster = [1, 2, 3].map((n) => endpoint(`192.0.2.${n}`, 6443));
    function targets(name: string, fallbacks: boolean) {
      const port = withOwnApi(servicePort({ name, cluster }), (ip) => ip === '192.0.2.2');
      const options = { clusterCidr: '', masqueradeMark: 1, masqueradeAll: false, localhostNodePorts: false };
      const [rules = []] = renderBlock(port, { ...options, fallbacks }).values();
      return rules.map((rule) => `${/(\d):6443/.exec(rule)?.[1]}${rule.includes('skein-agent') ? ' if alive' : ''}`);
    }
    assert.deepEqual(targets('default/kubernetes:https', true), ['2 if alive', '1', '3']);
    assert.deepEqual(targets('default/kubernetes:https', false), ['1', '2', '3']);
    assert.deepEqual(targets('other/kubernetes:https', true), ['1', '2', '3']);
  });

  it('counts an endpoint once that is in two slices, as usable when it is in one', () => {
    const slices = [
      slice([at('10.244.0.2', { ready: false })]),
      slice([at('10.244.0.2')]),
      slice([at('fd00::2')], { addressType: 'IPv6' }),
    ];
    for (const order of [slices, [...slices].reverse()]) {
      assert.deepEqual(ips(only(service(), order, 'n1').cluster), ['10.244.0.2']);
    }
  });

  it('answers at its own address for the one that is mapped to it', () => {
    const made = service({ type: 'LoadBalancer', externalIPs: ['203.0.113.1', '198.51.100.7'] });
    made.status = { loadBalancer: { ingress: [{ ip: '203.0.113.1' }, { ip: '203.0.113.2' }] } };
    const port = only(made, [], 'n1');
    const behind = atOwnAddress(port, { current: '203.0.113.1', own: '10.0.0.1' });
    assert.deepEqual(behind.loadBalancerIps, ['203.0.113.1', '203.0.113.2', '10.0.0.1']);
    assert.deepEqual(behind.externalIps, ['203.0.113.1', '198.51.100.7', '10.0.0.1']);
    assert.deepEqual(atOwnAddress(port, { current: '203.0.113.1', own: '203.0.113.1' }), port);
    assert.deepEqual(atOwnAddress(port, { current: '203.0.113.3', own: '10.0.0.3' }), port);
  });

  it('sees each family for itself', () => {
    const both = service({ clusterIPs: ['10.96.0.10', 'fd00::a'], externalIPs: ['192.0.2.1', '2001:db8::1'] });
    const slices = [slice([at('10.244.0.2')]), slice([at('fd00::2')], { addressType: 'IPv6' })];
    const four = only(both, slices, 'n1');
    const six = only(both, slices, 'n1', 'IPv6');
    assert.deepEqual(
      [four.clusterIp, four.externalIps, ips(four.cluster)],
      ['10.96.0.10', ['192.0.2.1'], ['10.244.0.2']],
    );
    assert.deepEqual([six.clusterIp, six.externalIps, ips(six.cluster)], ['fd00::a', ['2001:db8::1'], ['fd00::2']]);
    assert.deepEqual(servicePorts(service(), slices, 'n1', 'IPv6'), []);
  });

  it('finds the port by name and protocol', () => {
    const two = service({
      ports: [
        { name: 'http', port: 80 },
        { name: 'dns', port: 53, protocol: 'UDP' },
      ],
    });
    const ports = servicePorts(
      two,
      [slice([at('10.244.0.2')], { ports: [{ name: 'dns', port: 5353, protocol: 'UDP' }] })],
      'n1',
    );
    assert.deepEqual(
      ports.map(({ name, protocol, cluster }) => [name, protocol, cluster.map(({ port }) => port)]),
      [
        ['default/web:http', 'TCP', []],
        ['default/web:dns', 'UDP', [5353]],
      ],
    );
    assert.equal(only(service({ ports: [{ port: 80 }] }), [], 'n1').name, 'default/web');
  });

  it('keeps endpoints of this node apart for the policies that ask for them', () => {
    const slices = [slice([at('10.244.0.2'), at('10.244.1.2', { ready: true }, 'n2')])];
    assert.deepEqual(ips(only(service(), slices, 'n1').local), []);
    assert.deepEqual(ips(only(service({ internalTrafficPolicy: 'Local' }), slices, 'n1').local), ['10.244.0.2']);
    const nodePort = service({
      type: 'NodePort',
      externalTrafficPolicy: 'Local',
      ports: [{ name: 'http', port: 80, nodePort: 30080 }],
    });
    assert.deepEqual(ips(only(nodePort, slices, 'n2').local), ['10.244.1.2']);
    assert.equal(only(nodePort, slices, 'n2').nodePort, 30080);
    // A policy left over from another type means nothing.
    assert.equal(only(service({ externalTrafficPolicy: 'Local' }), slices, 'n1').externalLocal, false);
    assert.equal(only(service({ ports: [{ name: 'http', port: 80, nodePort: 30080 }] }), slices, 'n1').nodePort, 0);
  });

  it('reads external addresses, ranges and affinity', () => {
    const made = service({
      type: 'LoadBalancer',
      externalIPs: ['198.51.100.7', 'fd00::7'],
      loadBalancerSourceRanges: ['192.0.2.0/24', 'fd00::/8'],
      sessionAffinity: 'ClientIP',
    });
    made.status = {
      loadBalancer: { ingress: [{ ip: '203.0.113.1' }, { ip: '203.0.113.2', ipMode: 'Proxy' }, { hostname: 'x' }] },
    };
    const port = only(made, [], 'n1');
    assert.deepEqual(
      [port.externalIps, port.sourceRanges, port.loadBalancerIps, port.affinitySeconds],
      [['198.51.100.7'], ['192.0.2.0/24'], ['203.0.113.1'], 10_800],
    );
    const short = service({ sessionAffinity: 'ClientIP', sessionAffinityConfig: { clientIP: { timeoutSeconds: 60 } } });
    assert.equal(only(short, [], 'n1').affinitySeconds, 60);
  });

  it('reads host ports of running pods with an address, sidecars too', () => {
    const pod = (more: object = {}, status: object = {}): Pod =>
      ({
        metadata: { name: 'p', namespace: 'default' },
        spec: {
          nodeName: 'n1',
          containers: [{ name: 'c', ports: [{ containerPort: 80, hostPort: 8080 }, { containerPort: 81 }] }],
          initContainers: [
            { name: 'i', ports: [{ containerPort: 1, hostPort: 1 }] },
            {
              name: 's',
              restartPolicy: 'Always',
              ports: [{ containerPort: 53, hostPort: 53, protocol: 'UDP', hostIP: '192.0.2.1' }],
            },
          ],
          ...more,
        },
        status: { podIP: '10.244.0.2', phase: 'Running', ...status },
      }) as Pod;
    assert.deepEqual(
      hostPorts(pod()).map((port) => [port.protocol, port.hostIp, port.hostPort, port.containerPort]),
      [
        ['UDP', '192.0.2.1', 53, 53],
        ['TCP', '', 8080, 80],
      ],
    );
    for (const none of [pod({ hostNetwork: true }), pod({}, { phase: 'Failed' }), pod({}, { podIP: undefined })]) {
      assert.deepEqual(hostPorts(none), []);
    }
  });
});

describe('the state that a proxy keeps', () => {
  it('is computed anew only where something changed, and stays the same object where it did not', () => {
    const services = new Map([
      ['default/web', service()],
      ['default/other', service({ clusterIP: '10.96.0.11' }, { name: 'other' })],
    ]);
    let slices = [slice([at('10.244.0.2')])];
    let looked = 0;
    const tracker = new StateTracker(
      {
        services: {
          get: (namespace, name) => {
            looked += 1;
            return services.get(`${namespace}/${name}`);
          },
          list: () => [...services.values()],
          byIndex: () => [],
        },
        slices: {
          get: () => undefined,
          list: () => slices,
          byIndex: (index, key) => (index === BY_SERVICE && key === 'default/web' ? slices : []),
        },
        pods: { get: () => undefined, list: () => [], byIndex: () => [] },
      },
      'n1',
    );
    assert.deepEqual(tracker.build().services, []);
    tracker.markAll();
    const first = tracker.build().services;
    assert.deepEqual(
      first.map(({ name }) => name),
      ['default/other:http', 'default/web:http'],
    );
    looked = 0;
    slices = [slice([at('10.244.0.2')], { metadata: { ...slice([]).metadata, resourceVersion: '2' } })];
    tracker.mark('default/web');
    const second = tracker.build().services;
    assert.equal(looked, 1);
    assert.ok(second.every((port, i) => port === first[i]));
    slices = [slice([at('10.244.0.3')])];
    tracker.mark('default/web');
    const third = tracker.build().services;
    assert.equal(third[0], first[0]);
    assert.deepEqual(ips(third[1]?.cluster ?? []), ['10.244.0.3']);
    services.delete('default/other');
    tracker.mark('default/other');
    assert.equal(tracker.build().services.length, 1);
  });
});

describe('flows to forget', () => {
  const A = endpoint('10.244.0.2', 53);
  const B = endpoint('10.244.0.3', 53);
  const udp = (...cluster: (typeof A)[]) => servicePort({ protocol: 'UDP', port: 53, cluster });
  const flows = (before: ReturnType<typeof servicePort>[], after: ReturnType<typeof servicePort>[]) =>
    staleFlows(targets(stateOf(...before)), targets(stateOf(...after))).map((args) => args.join(' '));
  const targets = (state: ProxyState) => ({ ports: portsByKey(state), hostPorts: state.hostPorts });

  it('are those to UDP endpoints that left, on every address of the Service', () => {
    assert.deepEqual(flows([udp(A, B)], [udp(B)]), ['-D -p udp --orig-dst 10.96.0.10 --reply-src 10.244.0.2']);
    const wide = servicePort({ ...udp(A), nodePort: 30053, externalIps: ['198.51.100.7'] });
    assert.deepEqual(flows([wide], []), [
      '-D -p udp --orig-dst 10.96.0.10 --reply-src 10.244.0.2',
      '-D -p udp --orig-dst 198.51.100.7 --reply-src 10.244.0.2',
      '-D -p udp --orig-port-dst 30053 --reply-src 10.244.0.2',
    ]);
  });

  it('are those that went nowhere before the first endpoint came', () => {
    assert.deepEqual(flows([udp()], [udp(A)]), ['-D -p udp --orig-dst 10.96.0.10']);
    assert.deepEqual(flows([], [udp(A)]), ['-D -p udp --orig-dst 10.96.0.10']);
  });

  it('are those to local endpoints under the policy Local', () => {
    const inside = (...local: (typeof A)[]) =>
      servicePort({ ...udp(endpoint('10.244.1.2', 53)), internalLocal: true, local });
    assert.deepEqual(flows([inside(A)], [inside(B)]), ['-D -p udp --orig-dst 10.96.0.10 --reply-src 10.244.0.2']);
    assert.deepEqual(flows([inside()], [inside(A)]), ['-D -p udp --orig-dst 10.96.0.10']);
    // A is terminating, so only this node still uses it.
    const outside = (...local: (typeof A)[]) => servicePort({ ...udp(B), nodePort: 30053, externalLocal: true, local });
    assert.deepEqual(flows([outside(A)], [outside()]), ['-D -p udp --orig-port-dst 30053 --reply-src 10.244.0.2']);
    assert.deepEqual(flows([outside()], [outside(A)]), ['-D -p udp --orig-port-dst 30053']);
  });

  it('are those of a UDP host port whose pod is another one, or the first', () => {
    const served = (podIp?: string) => {
      const port = { pod: 'a/dns', protocol: 'UDP' as const, hostIp: '' as const, hostPort: 53, containerPort: 5353 };
      return targets({
        services: [],
        hostPorts: podIp === undefined ? [] : [{ ...port, podIp: requireAddress(podIp) }],
      });
    };
    const calls = (...[before, after]: Parameters<typeof staleFlows>) =>
      staleFlows(before, after).map((args) => args.slice(3).join(' '));
    assert.deepEqual(calls(served('10.244.0.2'), served('10.244.0.3')), [
      '--orig-port-dst 53 --reply-src 10.244.0.2',
      '--orig-port-dst 53',
    ]);
    assert.deepEqual(calls(served(), served('10.244.0.2')), ['--orig-port-dst 53']);
    assert.deepEqual(calls(served('10.244.0.2'), served('10.244.0.2')), []);
    // At the first look what flows lead to is not known.
    assert.deepEqual(calls(undefined, served('10.244.0.2')), ['--dst-nat', '--orig-port-dst 53']);
  });

  it('are none of TCP, and none where nothing changed', () => {
    assert.deepEqual(flows([servicePort({ cluster: [A] })], []), []);
    const same = udp(A);
    assert.deepEqual(flows([same], [same]), []);
    assert.deepEqual(flows([udp(A)], [udp(A, B)]), []);
  });
});
