import assert from 'node:assert/strict';
import type { Service } from '../../../../src/api/types/core-v1.js';
import type { EndpointConditions, EndpointSlice } from '../../../../src/api/types/discovery-v1.js';
import { servicePorts } from '../../../../src/node/proxy/model.js';

describe('a Service for all ports', () => {
  const targets = (annotations: Record<string, string>, ...conditions: EndpointConditions[]) => {
    const service: Service = {
      metadata: { name: 'db', namespace: 'shop', annotations },
      spec: { clusterIP: '10.96.0.10', ports: [{ port: 80 }] },
    };
    const endpoints = conditions.map((one, i) => ({ addresses: [`10.244.0.${i + 1}`], conditions: one }));
    const slice: EndpointSlice = { metadata: {}, addressType: 'IPv4', ports: [{ port: 80 }], endpoints };
    return servicePorts(service, [slice], 'node').map(
      ({ protocol, port, cluster }) => `${protocol} ${port} ${cluster.map(({ ip }) => ip).join()}`,
    );
  };
  const all = { 'skein.dev/all-ports': 'true' };
  const starting = { ready: false, serving: false };

  it('forwards other ports to ready pods, and only when asked to', () => {
    assert.deepEqual(targets(all, starting, { ready: true }), [
      'TCP 80 10.244.0.2',
      'TCP 0 10.244.0.2',
      'UDP 0 10.244.0.2',
    ]);
    assert.deepEqual(targets({}, starting, { ready: true }), ['TCP 80 10.244.0.2']);
  });

  it('uses pods that are starting while none is ready', () => {
    assert.deepEqual(targets(all, starting, { ...starting, terminating: true }), [
      'TCP 80 ',
      'TCP 0 10.244.0.1',
      'UDP 0 10.244.0.1',
    ]);
  });
});
