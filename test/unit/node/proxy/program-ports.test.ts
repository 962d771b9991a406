/** Published ports on which a program of the machine listens. */
import assert from 'node:assert/strict';
import { portsInUseMessage } from '../../../../src/api/skein/blocked-ports.js';
import { requireAddress } from '../../../../src/base/ip-address.js';
import { silentLogger } from '../../../../src/base/log.js';
import { portsInUse } from '../../../../src/compose/deploy/commands/blocked-ports.js';
import { restricted } from '../../../../src/node/proxy/listeners.js';
import { servicePorts, type ProxyState } from '../../../../src/node/proxy/model.js';
import { ProgramPorts } from '../../../../src/node/proxy/program-ports.js';
import type { Command } from '../../../../src/platform/host/command.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import type { Json } from '../../compose/project.js';

const [OWN, POOL, EXTERNAL] = ['192.0.2.1', '192.0.2.200', '192.0.2.2'];
const service: Json = {
  metadata: { name: 'git', namespace: 'shop' },
  spec: {
    type: 'LoadBalancer',
    clusterIP: '10.96.0.9',
    externalIPs: [EXTERNAL],
    ports: [{ port: 2222, nodePort: 30_022 }],
  },
  status: { loadBalancer: { ingress: [{ ip: OWN }, { ip: POOL }] } },
};
const hostPort = { pod: 'shop/dns', podIp: requireAddress('10.244.0.2'), hostPort: 53, containerPort: 53 };
const STATE: ProxyState = {
  services: servicePorts(service, [], 'here'),
  hostPorts: [{ ...hostPort, protocol: 'UDP', hostIp: '' }],
};
const socket = (protocol: string, at: string, uid = '') =>
  `${protocol} LISTEN 0  128  ${at}  *:* ${uid} ino:7 sk:1 <->`;

function machine(...sockets: string[]) {
  const clock = new ManualClock();
  const command = { run: () => Promise.resolve({ code: 0, stdout: sockets.join('\n'), stderr: '' }) } as Command;
  const facts = { isOwnAddress: (ip: string) => ip === OWN || ip === EXTERNAL, isOwnListener: () => false };
  const programs = new ProgramPorts({ clock, command, log: silentLogger }, facts, () => undefined);
  const taken = () => programs.taken.map(({ address = '*', port }) => `${address}:${port}`);
  return { clock, sockets, programs, taken };
}

describe('the ports of programs', () => {
  for (const [title, line, expected] of [
    ['on all addresses', socket('tcp', '0.0.0.0:2222'), [`${EXTERNAL}:2222`, `${OWN}:2222`]],
    ['in both families', socket('tcp', '*:30022'), ['*:30022']],
    ['on one address', socket('tcp', `[::ffff:${OWN}]:2222`), [`${OWN}:2222`]],
    ['on loopback', socket('udp', '127.0.0.53%lo:53'), ['*:53']],
    ['of the other family', socket('tcp', '[::]:2222'), []],
    ['of the other protocol', socket('udp', '0.0.0.0:2222'), []],
    ['at an address that is not published', socket('tcp', '127.0.0.1:2222'), []],
  ] as const)
    it(`are told from published ones: ${title}`, async () => {
      const { programs, taken } = machine(line);
      await programs.watch([STATE]);
      assert.deepEqual(taken(), expected);
    });

  it('are left out of the rules, and nothing else is', async () => {
    const { programs } = machine(socket('tcp', '*:2222'), socket('udp', '*:53'));
    await programs.watch([STATE]);
    const { services, hostPorts } = restricted(STATE, (wish) => programs.allows(wish));
    assert.deepEqual(services, [{ ...STATE.services[0], externalIps: [], loadBalancerIps: [POOL] }]);
    assert.deepEqual(hostPorts, []);
  });

  it('stay theirs over a restart, and return to them after a pause', async () => {
    const line = socket('tcp', '*:30022', 'uid:1000');
    const { clock, sockets, programs, taken } = machine(line);
    await programs.watch([STATE]);
    sockets.pop();
    await clock.advance(2_000);
    assert.deepEqual(taken(), ['*:30022']);
    await clock.advance(2_000);
    assert.deepEqual(taken(), []);
    sockets.push(line);
    await clock.advance(12_000);
    assert.deepEqual(taken(), ['*:30022']);
  });

  it("include a system's program that starts late, but not that of an ordinary user", async () => {
    const { clock, sockets, programs, taken } = machine();
    await programs.watch([STATE]);
    sockets.push(socket('tcp', '*:30022', 'uid:1000'), socket('udp', '*:53'));
    await clock.advance(12_000);
    assert.deepEqual(taken(), ['*:53']);
  });
});

describe('the ports that up finds in use', () => {
  const owner: Json = { metadata: { name: 'git', namespace: 'shop', uid: 'u' } };
  const event = (reason: string, host: string, lastTimestamp: string): Json => ({
    reason,
    lastTimestamp,
    source: { host },
    involvedObject: { uid: 'u' },
    message: `on ${host}`,
  });
  const events = [event('PortReleased', 'a', '2'), event('PortInUse', 'a', '1'), event('PortInUse', 'b', '1')];

  it("are those in the nodes' conditions, whatever old Events say", () => {
    const message = portsInUseMessage(
      ['shop/git', 'blog/git'].map((one) => ({ owner: one, protocol: 'tcp', port: 22 })),
    );
    const conditions = [
      { type: 'Ready', status: 'True' },
      { type: 'skein.dev/PublishedPortInUse', status: 'True', message },
    ];
    assert.deepEqual(portsInUse([{ metadata: { name: 'c' }, status: { conditions } }], events, [owner]), [
      'port 22/tcp is not published on c: a program there listens on it',
    ]);
  });

  it('come from Events for a user who may not list nodes', () => {
    assert.deepEqual(portsInUse(undefined, events, [owner]), ['on b']);
  });
});
