import assert from 'node:assert/strict';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { connect, createServer, type AddressInfo, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { Pod, Service } from '../../../../src/api/types/core-v1.js';
import type { EndpointSlice } from '../../../../src/api/types/discovery-v1.js';
import { systemClock } from '../../../../src/base/clock.js';
import { requireAddress, requireNetwork } from '../../../../src/base/ip-address.js';
import { silentLogger } from '../../../../src/base/log.js';
import { HANDOVER_MS, LocalhostPorts } from '../../../../src/node/proxy/localhost-ports.js';
import { servicePorts, type ServicePortState } from '../../../../src/node/proxy/model.js';
import { freePort } from '../../../support/ports.js';

const BOTH = { 'skein.dev/published-ports': 'true', 'skein.dev/localhost-ports': 'true' };
const NONE = new Set<string>();

function stateOf(port: number, nodeName = 'here', annotations: Record<string, string> = BOTH): ServicePortState {
  const service: Service = {
    metadata: { name: 'web', namespace: 'shop', annotations },
    spec: { type: 'LoadBalancer', clusterIP: '10.96.0.10', ports: [{ port }] },
    status: { loadBalancer: { ingress: [{ ip: '192.0.2.1' }] } },
  };
  const endpoints = [{ addresses: ['10.244.0.1'], nodeName }];
  const slice: EndpointSlice = { metadata: {}, addressType: 'IPv4', ports: [{ port: 80 }], endpoints };
  return servicePorts(service, [slice], 'here')[0]!;
}

describe('published ports at localhost', () => {
  let ports: LocalhostPorts;
  let directory: string;
  let service: Service;
  let pods: Pod[];
  let nowMs = 0;
  const clock = Object.assign(Object.create(systemClock) as typeof systemClock, { monotonicMs: () => nowMs });
  const file = () => join(directory, 'refusals.json');
  const create = () =>
    new LocalhostPorts({
      clock,
      log: silentLogger,
      services: { get: () => service },
      pods: { list: () => pods },
      file: file(),
    });
  const restart = async () => {
    await ports.stop();
    ports = create();
  };
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'skein-localhost-'));
    service = { metadata: { uid: 'first', annotations: BOTH } };
    pods = [];
    ports = create();
  });
  const servers: Server[] = [];
  afterEach(async () => {
    await ports.stop();
    for (const server of servers.splice(0)) server.close();
    await rm(directory, { recursive: true });
  });

  async function answering(answer: string, port = 0): Promise<Server> {
    const server = createServer((socket) => socket.end(answer)).listen(port, '127.0.0.1');
    servers.push(server);
    await once(server, 'listening');
    return server;
  }
  const leadingTo = (port: number, pod: { address(): unknown }): ServicePortState => ({
    ...stateOf(port),
    local: [{ ip: requireAddress('127.0.0.1'), port: (pod.address() as AddressInfo).port, local: true }],
  });
  const ask = (port: number) => text(connect(port, '127.0.0.1'));

  it('are wanted only on a node with a pod of a Service that asks for them', () => {
    const states = [stateOf(80), stateOf(80, 'there'), stateOf(80, 'here', { 'skein.dev/published-ports': 'true' })];
    assert.deepEqual(
      states.map(({ isOnLocalhost }) => isOnLocalhost),
      [true, undefined, undefined],
    );
  });

  it('follow the pod, and close with the Service', async () => {
    const port = await freePort();
    for (const version of ['one', 'two']) {
      assert.deepEqual(await ports.serve([leadingTo(port, await answering(version))], NONE), []);
      assert.equal(await ask(port), version);
    }
    await ports.serve([], NONE);
    await assert.rejects(ask(port), { code: 'ECONNREFUSED' });
  });

  it('forward UDP', async () => {
    const [port, pod, client] = [await freePort(), createSocket('udp4'), createSocket('udp4')];
    try {
      pod.on('message', (data, from) => pod.send(data, from.port, from.address)).bind(0, '127.0.0.1');
      await once(pod, 'listening');
      await ports.serve([{ ...leadingTo(port, pod), protocol: 'UDP' }], NONE);
      client.send('echo', port, '127.0.0.1');
      assert.equal(String((await once(client, 'message'))[0]), 'echo');
    } finally {
      pod.close();
      client.close();
    }
  });

  it('leave a port to the program that has it, and take it if it is released during the handover', async () => {
    const port = await freePort();
    const [program, state] = [await answering('program', port), leadingTo(port, await answering('pod'))];
    assert.match((await ports.serve([state], NONE))[0]?.message ?? '', /is not served at 127.0.0.1: .*EADDRINUSE/);
    assert.equal(await ask(port), 'program');
    assert.ok(ports.retryInMs < HANDOVER_MS);
    await once(program.close(), 'close');
    assert.deepEqual(await ports.serve([state], NONE), []);
    assert.equal(await ask(port), 'pod');
    await restart();
    assert.deepEqual(await ports.serve([state], NONE), []);
    assert.equal(await ask(port), 'pod');
  });

  for (const [what, change] of Object.entries({ annotated: { annotations: { a: 'b' } }, recreated: { uid: 'second' } }))
    it(`leave a port to a program that restarts, until the Service is ${what}`, async () => {
      const port = await freePort();
      const [program, state] = [await answering('program', port), leadingTo(port, await answering('pod'))];
      const isLeft = async () => {
        assert.match((await ports.serve([state], NONE))[0]?.message ?? '', /kubectl -n shop annotate .*service web /);
        await assert.rejects(ask(port), { code: 'ECONNREFUSED' });
      };
      await ports.serve([state], NONE);
      nowMs += HANDOVER_MS;
      await once(program.close(), 'close');
      await isLeft();
      assert.equal(ports.retryInMs, Infinity);
      // After a reboot the Service has no pod here at first, and its status may have changed.
      await restart();
      service = { metadata: { ...service.metadata, resourceVersion: '2' }, status: {} };
      await ports.serve([], NONE);
      await isLeft();
      service = { metadata: { ...service.metadata, ...change } };
      assert.deepEqual(await ports.serve([state], NONE), []);
      assert.equal(await ask(port), 'pod');
    });

  it('are served although the file of refusals is damaged', async () => {
    await writeFile(file(), '{"shop');
    assert.deepEqual(await ports.serve([leadingTo(await freePort(), await answering('pod'))], NONE), []);
  });

  for (const namespace of ['shop', 'other'])
    it(`yield to the host port of a pod in the namespace ${namespace}`, async () => {
      const port = await freePort();
      const state = leadingTo(port, await answering('pod'));
      await ports.serve([state], NONE);
      const containers = [{ name: 'main', ports: [{ containerPort: port, hostPort: port }] }];
      pods = [{ metadata: { namespace }, spec: { hostNetwork: true, containers } }];
      assert.match((await ports.serve([state], NONE))[0]?.message ?? '', /a pod has it as a host port/);
      await assert.rejects(ask(port), { code: 'ECONNREFUSED' });
      pods = [];
      assert.equal((await ports.serve([state], NONE)).length, namespace === 'shop' ? 0 : 1);
    });

  it("are not opened for the agent's ports, without an address, or with source ranges", async () => {
    const port = await freePort();
    const state = leadingTo(port, await answering('pod'));
    assert.match((await ports.serve([state], new Set([`${port}/TCP`])))[0]?.message ?? '', /the port is reserved/);
    await assert.rejects(ask(port), { code: 'ECONNREFUSED' });
    for (const change of [{ loadBalancerIps: [] }, { sourceRanges: [requireNetwork('192.0.2.0/24')] }]) {
      await ports.serve([{ ...state, ...change }], NONE);
      await assert.rejects(ask(port), { code: 'ECONNREFUSED' });
    }
  });

  it('go to the older of two Services', async () => {
    const port = await freePort();
    const younger = { ...leadingTo(port, await answering('younger')), name: 'other/web' };
    const [refused] = await ports.serve([leadingTo(port, await answering('older')), younger], NONE);
    assert.deepEqual([refused?.service, await ask(port)], ['other/web', 'older']);
  });
});
