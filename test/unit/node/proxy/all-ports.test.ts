import assert from 'node:assert/strict';
import type { Service } from '../../../../src/api/types/core-v1.js';
import type { EndpointConditions, EndpointSlice } from '../../../../src/api/types/discovery-v1.js';
import { servicePorts, type ServicePortState } from '../../../../src/node/proxy/model.js';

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

describe('a Service with published ports', () => {
  const stateOf = (...pods: [node: string, ready: boolean][]) => {
    const service: Service = {
      metadata: { name: 'dns', namespace: 'shop', annotations: { 'skein.dev/published-ports': 'true' } },
      spec: { type: 'LoadBalancer', clusterIP: '10.96.0.10', ports: [{ port: 53 }] },
    };
    const endpoints = pods.map(([nodeName, ready], i) => ({
      addresses: [`10.244.0.${i + 1}`],
      nodeName,
      conditions: { ready, serving: ready },
    }));
    const slice: EndpointSlice = { metadata: {}, addressType: 'IPv4', ports: [{ port: 53 }], endpoints };
    const [{ externalLocal, local, cluster }] = servicePorts(service, [slice], 'here') as [ServicePortState];
    return externalLocal
      ? `direct to ${local.map(({ ip }) => ip).join()}`
      : `masqueraded to ${cluster.map(({ ip }) => ip).join()}`;
  };

  it("keeps the client's address where a ready pod is, and forwards elsewhere", () => {
    assert.equal(stateOf(['here', true], ['there', true]), 'direct to 10.244.0.1');
    assert.equal(stateOf(['here', false], ['there', true]), 'masqueraded to 10.244.0.2');
  });

  it('leads to unhealthy pods when there are no others', () => {
    assert.equal(stateOf(['here', false], ['there', false]), 'direct to 10.244.0.1');
    assert.equal(stateOf(['there', false]), 'masqueraded to 10.244.0.1');
  });
});
