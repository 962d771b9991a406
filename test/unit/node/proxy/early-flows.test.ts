import assert from 'node:assert/strict';
import { untranslatedFlows } from '../../../../src/node/proxy/conntrack.js';
import { protocolsWithNewAddresses } from '../../../../src/node/proxy/early-flows.js';
import type { ServicePortState } from '../../../../src/node/proxy/model.js';
import { endpoint, servicePort } from './states.js';

const byName = (...ports: ServicePortState[]) => new Map(ports.map((port) => [port.name, port]));
const attempt = (address: string, port: number, replyFrom = address, replyPort = port) =>
  `tcp      6 118 SYN_SENT src=10.244.0.2 dst=${address} sport=40000 dport=${port} [UNREPLIED] ` +
  `src=${replyFrom} dst=192.0.2.1 sport=${replyPort} dport=40000 mark=0 use=1`;
const calls = (lines: string[], ...ports: ServicePortState[]) =>
  untranslatedFlows(lines.join('\n'), 'TCP', { ports: byName(...ports), hostPorts: [] }).map((args) => args.join(' '));

describe('flows that began before their rules', () => {
  it('are deleted once for each address and port of a Service', () => {
    const lines = [attempt('10.96.0.10', 80), attempt('10.96.0.10', 80), attempt('198.51.100.7', 80)];
    assert.deepEqual(
      calls(lines, servicePort({ loadBalancerIps: ['198.51.100.7'] })),
      ['10.96.0.10', '198.51.100.7'].map(
        (ip) => `-D -p tcp --state SYN_SENT --orig-dst ${ip} --orig-port-dst 80 --reply-src ${ip} --reply-port-src 80`,
      ),
    );
  });

  it('are none that are translated, answered or for something else', () => {
    const lines = [
      attempt('10.96.0.10', 80, '10.244.1.2'),
      attempt('10.96.0.10', 80, '10.96.0.10', 8080),
      attempt('10.96.0.10', 80).replace(' [UNREPLIED]', ''),
      attempt('10.96.0.10', 22),
      attempt('10.96.0.11', 80),
      '[UNREPLIED]',
    ];
    assert.deepEqual(calls(lines, servicePort()), []);
    assert.deepEqual(calls([attempt('10.96.0.10', 80)], servicePort({ protocol: 'UDP' })), []);
  });

  it('cost a limited number of calls where a Service takes all ports', () => {
    const scan = Array.from({ length: 5_000 }, (_, index) => attempt('10.96.0.10', index + 1));
    assert.equal(calls(scan, servicePort({ port: 0 })).length, 256);
  });

  it('are looked for only when an address or a port is new', () => {
    const after = (...ports: ServicePortState[]) => [
      ...protocolsWithNewAddresses(byName(servicePort()), byName(...ports)),
    ];
    assert.deepEqual(after(), []);
    assert.deepEqual(after(servicePort({ cluster: [endpoint('10.244.0.2', 80)] })), []);
    assert.deepEqual(after(servicePort({ name: 'default/other' })), ['TCP']);
    assert.deepEqual(after(servicePort({ port: 81 })), ['TCP']);
    assert.deepEqual(after(servicePort({ externalIps: ['198.51.100.7'] })), ['TCP']);
    assert.deepEqual(after(servicePort({ protocol: 'UDP' })), ['UDP']);
  });
});
