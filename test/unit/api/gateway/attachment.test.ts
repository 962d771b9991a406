import assert from 'node:assert/strict';
import type { Stored } from '../../../../src/api/object.js';
import { attach, type GatewayObjects } from '../../../../src/api/gateway/attachment.js';
import { closest, commonHosts } from '../../../../src/api/gateway/hostnames.js';
import type {
  Gateway,
  HTTPRoute,
  HTTPRouteRule,
  Listener,
  ParentReference,
} from '../../../../src/api/types/gateway-v1.js';
import { stored } from '../../../support/stored.js';

const gateway = (name: string, listeners: Partial<Listener>[], created = '2026-01-01T00:00:00Z'): Gateway => ({
  metadata: { namespace: 'infra', name, creationTimestamp: created },
  spec: {
    gatewayClassName: 'skein',
    listeners: listeners.map((one, i) => ({ name: `l${i}`, port: 80, protocol: 'HTTP', ...one })),
  },
});

const route = (
  namespace: string,
  parent: Partial<ParentReference> = {},
  hostnames: string[] = [],
  rules: HTTPRouteRule[] = [{ backendRefs: [{ name: 'web', port: 80 }] }],
) =>
  stored<HTTPRoute>({
    metadata: { namespace, name: 'r' },
    spec: { parentRefs: [{ namespace: 'infra', name: 'main', ...parent }], hostnames, rules },
  });

const world = (
  gateways: Gateway[],
  httpRoutes: Stored<HTTPRoute>[],
  more: Partial<GatewayObjects> = {},
): GatewayObjects => ({
  classes: [{ metadata: { name: 'skein' }, spec: { controllerName: 'skein.dev/gateway' } }],
  gateways,
  httpRoutes,
  grpcRoutes: [],
  tlsRoutes: [],
  grants: [],
  reservedPorts: new Set([6443]),
  labelsOf: (namespace) => ({ team: namespace }),
  hasService: (_, name) => name === 'web',
  secretOf: () => undefined,
  ...more,
});

/** What the first parent of the only route says. */
function verdict(gateways: Gateway[], one: Stored<HTTPRoute>, more?: Partial<GatewayObjects>) {
  const [view] = attach(world(gateways, [one], more)).parents.get(one) ?? [];
  return view && [view.accepted, view.resolved].map((result) => (result.ok ? 'ok' : result.reason));
}

describe('routes and the listeners they are attached to', () => {
  it('knows which hosts two names have in common', () => {
    for (const [listener, hosts, common] of [
      [undefined, [], ['*']],
      [undefined, ['a.com'], ['a.com']],
      ['a.com', [], ['a.com']],
      ['*.a.com', ['x.a.com', 'a.com', 'x.y.a.com', '*.y.a.com', 'b.com'], ['x.a.com', 'x.y.a.com', '*.y.a.com']],
      ['x.a.com', ['*.a.com', '*.b.com'], ['x.a.com']],
    ] as const) {
      assert.deepEqual(commonHosts(listener, hosts), common, String(listener));
    }
  });

  it('gives a host to the listener that is closest to it', () => {
    const listeners = [{}, { hostname: '*.a.com' }, { hostname: '*.b.a.com' }, { hostname: 'x.b.a.com' }];
    const found = ['c.com', 'y.a.com', 'y.b.a.com', 'x.b.a.com', '*'].map((host) => closest(listeners, host)?.hostname);
    assert.deepEqual(found, [undefined, '*.a.com', '*.b.a.com', 'x.b.a.com', undefined]);
  });

  it('says why a route is not attached', () => {
    const all = { namespaces: { from: 'All' as const } };
    const team = { namespaces: { from: 'Selector' as const, selector: { matchLabels: { team: 'apps' } } } };
    const rows: [Partial<Listener>, Stored<HTTPRoute>, string[] | undefined][] = [
      [{}, route('infra'), ['ok', 'ok']],
      [{}, route('apps'), ['NotAllowedByListeners', 'ok']],
      [{ allowedRoutes: all }, route('apps'), ['ok', 'ok']],
      [{ allowedRoutes: team }, route('apps'), ['ok', 'ok']],
      [{ allowedRoutes: team }, route('others'), ['NotAllowedByListeners', 'ok']],
      [{ allowedRoutes: { kinds: [{ kind: 'GRPCRoute' }] } }, route('infra'), ['NotAllowedByListeners', 'ok']],
      [{}, route('infra', { sectionName: 'other' }), ['NoMatchingParent', 'ok']],
      [{}, route('infra', { port: 81 }), ['NoMatchingParent', 'ok']],
      [{ hostname: 'a.com' }, route('infra', {}, ['b.com']), ['NoMatchingListenerHostname', 'ok']],
      [{}, route('infra', { name: 'unknown' }), undefined],
      [{}, route('infra', {}, [], [{ backendRefs: [{ name: 'missing', port: 80 }] }]), ['ok', 'BackendNotFound']],
      [{}, route('infra', {}, [], [{ backendRefs: [{ kind: 'Pod', name: 'web' }] }]), ['ok', 'InvalidKind']],
      [
        {},
        route('infra', {}, [], [{ backendRefs: [{ name: 'web', namespace: 'apps', port: 80 }] }]),
        ['ok', 'RefNotPermitted'],
      ],
      [{}, route('infra', {}, [], [{ filters: [{ type: 'ExtensionRef' }] }]), ['UnsupportedValue', 'ok']],
      [
        {},
        route('infra', {}, [], [{ matches: [{ path: { type: 'RegularExpression', value: '(' } }] }]),
        ['UnsupportedValue', 'ok'],
      ],
    ];
    for (const [listener, one, expected] of rows) {
      assert.deepEqual(verdict([gateway('main', [listener])], one), expected, JSON.stringify([listener, one.spec]));
    }
  });

  it('leaves a port to the older Gateway when two want it differently', () => {
    const old = gateway('old', [{}]);
    const young = gateway(
      'young',
      [{ protocol: 'HTTPS' }, { port: 6443 }, { protocol: 'UDP', port: 53 }],
      '2026-02-01T00:00:00Z',
    );
    const views = attach(world([young, old], [])).listeners;
    assert.deepEqual(
      views.map(({ gateway: { metadata }, accepted }) => [metadata.name, accepted.ok ? 'ok' : accepted.reason]),
      [
        ['old', 'ok'],
        ['young', 'PortUnavailable'],
        ['young', 'PortUnavailable'],
        ['young', 'UnsupportedProtocol'],
      ],
    );
  });
});
