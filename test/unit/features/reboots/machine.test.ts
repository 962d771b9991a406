/** No test here runs a reboot command: the host's commands are only recorded. */
import assert from 'node:assert/strict';
import { mkdtemp, rm, utimes, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isWindowOpen, parseRebootWindow, type RebootWindow } from '../../../../src/api/skein/reboot-window.js';
import { DEFAULT_REBOOT_COMMAND, REBOOT_BOOT, requiresReboot } from '../../../../src/api/skein/reboots.js';
import { NODES } from '../../../../src/api/resource.js';
import { systemClock } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import { seededRandom } from '../../../../src/base/random.js';
import { SimNodeCalls } from '../../../simulator/sim-node-calls.js';
import { createHost, type HostSettings } from '../../../../src/features/reboots/host.js';
import { Machine } from '../../../../src/features/reboots/machine.js';
import { createNodeReboots } from '../../../../src/features/reboots/node-feature.js';
import { MemoryClient } from '../../../simulator/memory-client.js';
import { eventually } from '../../../support/eventually.js';
import { MINUTE, node } from './states.js';

const SERVICE = '0::/system.slice/skein.service\n';
const clock = systemClock;

function hostWith(settings: Partial<HostSettings> = {}, cgroups = SERVICE, code = 0) {
  const ran: string[][] = [];
  const run = (program: string, args: readonly string[]) => {
    ran.push([program, ...args]);
    return Promise.resolve({ code, stdout: '', stderr: 'it broke' });
  };
  const instance = { id: 'boot1', uptimeMs: () => 60 * MINUTE };
  const all = { runtime: 'docker', rebootCommand: 'harmless now', rebootRequiredFile: '/nonexistent', ...settings };
  return { ran, host: createHost({ clock, command: { run }, instance, cgroups, isDebianFamily: false }, all) };
}

describe("a machine's reboot command", () => {
  it('is the default only for the installed service with a container runtime', async () => {
    for (const [runtime, cgroups, rebootCommand] of [
      ['fake', SERVICE, DEFAULT_REBOOT_COMMAND],
      ['process', SERVICE, DEFAULT_REBOOT_COMMAND],
      ['docker', '0::/user.slice/session-1.scope\n', DEFAULT_REBOOT_COMMAND],
      ['docker', '0::/system.slice/not-skein.service\n', ' systemctl  reboot '],
      ['docker', '', DEFAULT_REBOOT_COMMAND],
    ] as const) {
      const { host, ran } = hostWith({ runtime, rebootCommand }, cgroups);
      await assert.rejects(host.reboot(), /does not run the default reboot command/);
      assert.deepEqual(ran, []);
    }
    assert.equal(hostWith({ rebootCommand: DEFAULT_REBOOT_COMMAND }).host.refusal, undefined);
    assert.equal(hostWith({ runtime: 'fake' }, '').host.refusal, undefined);
  });

  it('fails by its exit code, but not by a signal', async () => {
    await assert.rejects(hostWith({}, SERVICE, 1).host.reboot(), /harmless now ended with 1: it broke/);
    await hostWith({}, SERVICE, -1).host.reboot();
  });

  it('is needed only if the file is from this boot', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'skein-reboot-'));
    try {
      const rebootRequiredFile = join(folder, 'required');
      const { host } = hostWith({ rebootRequiredFile });
      assert.equal(await host.needsReboot(), false);
      await writeFile(rebootRequiredFile, '');
      assert.equal(await host.needsReboot(), true);
      const beforeBoot = new Date(clock.nowMs() - 61 * MINUTE);
      await utimes(rebootRequiredFile, beforeBoot, beforeBoot);
      assert.equal(await host.needsReboot(), false);
    } finally {
      await rm(folder, { recursive: true });
    }
  });

  it('waits while a package update blocks shutdowns, also one that began just before the command', async () => {
    let [blocked, commands] = ['shutdown:sleep', 0];
    const run = (program: string) => {
      if (program === 'busctl') return Promise.resolve({ code: 0, stdout: `s "${blocked}"\n`, stderr: '' });
      if (++commands === 1) blocked = 'shutdown';
      return Promise.resolve({ code: commands === 1 ? 1 : 0, stdout: '', stderr: '' });
    };
    const instance = { id: 'boot1', uptimeMs: () => Infinity };
    const host = createHost(
      { clock, command: { run }, instance, cgroups: SERVICE, isDebianFamily: true },
      { runtime: 'docker', rebootCommand: DEFAULT_REBOOT_COMMAND, rebootRequiredFile: '/' },
    );
    const client = new MemoryClient({ clock, random: seededRandom(1) });
    client.seed(NODES, { metadata: { name: 'a', annotations: { [REBOOT_BOOT]: 'boot1' } } });
    const window = parseRebootWindow('00:00-24:00 UTC') as RebootWindow;
    const { handlers } = new Machine(
      { client, clock, log: silentLogger, host },
      { nodeName: 'a', window, allowDowntime: false },
    );
    const state = async () => handlers['reboot.state']!({}, {} as never);
    const start = async () =>
      handlers['reboot.start']!({ boot: 'boot1', round: 'r', answeredMs: clock.nowMs() }, {} as never);
    assert.equal((await state()).due, undefined);
    await assert.rejects(start(), /blocks shutdowns/);
    blocked = 'sleep';
    assert.ok((await state()).due);
    await start();
    await eventually('the attempt is withdrawn', 5_000, async () => (await state()).attempt === undefined);
    blocked = '';
    await start();
    assert.deepEqual([commands, (await state()).attempt], [2, { round: 'r' }]);
  });

  it('is known not to be asked for by the updates of other distributions', () => {
    assert.match(hostWith({ rebootRequiredFile: '/var/run/reboot-required' }).host.unasked!, /set rebootRequiredFile/);
    assert.equal(hostWith({ rebootRequiredFile: '/run/reboot-needed' }).host.unasked, undefined);
  });

  it('runs once, and only for this boot, in its turn, on a fresh request of a peer', async () => {
    const { host, ran } = hostWith();
    const client = new MemoryClient({ clock, random: seededRandom(1) });
    client.seed(NODES, node('a'));
    const settings = { nodeName: 'a', window: undefined, allowDowntime: false };
    const { handlers } = new Machine({ client, clock, log: silentLogger, host }, settings);
    const callsOf = (caller: object) =>
      new SimNodeCalls({ clock, caller, delayMs: () => 0, connect: () => ({ handlers, isOpen: () => true }) });
    const start = (changes = {}, caller = {}) =>
      callsOf(caller).call('a', 'reboot.start', { boot: 'boot1', round: 'r', answeredMs: clock.nowMs(), ...changes });
    await assert.rejects(start(), /not this node's turn/);
    await client.patch(NODES, '', 'a', 'merge', { metadata: { annotations: { [REBOOT_BOOT]: 'boot1' } } });
    await assert.rejects(start({ boot: 'boot0' }), /has booted since/);
    await assert.rejects(start({ answeredMs: clock.nowMs() - 31_000 }), /has expired/);
    await assert.rejects(start({}, { worker: { name: 'w', id: '1' } }), /403/);
    assert.deepEqual(ran, []);
    await Promise.all([start(), start()]);
    assert.deepEqual(ran, [['harmless', 'now']]);
    assert.deepEqual((await callsOf({}).call('a', 'reboot.state', {})).attempt, { round: 'r' });
  });
});

describe('a reboot window', () => {
  it("takes the node's condition with it when it is removed", async () => {
    const client = new MemoryClient({ clock, random: seededRandom(1) });
    client.seed(NODES, { ...node('a'), status: { conditions: [{ type: 'RebootRequired', status: 'True' }] } });
    const settings = { runtime: 'fake', rebootCommand: 'false', rebootRequiredFile: '/', rebootAllowDowntime: false };
    const create = createNodeReboots(settings);
    const { service } = create({ client, clock, log: silentLogger } as never, { nodeName: 'a', dataDir: '' }).attach(
      {} as never,
    );
    await service?.start();
    await eventually('the condition is gone', 5_000, () => !client.all(NODES).some(requiresReboot));
    await service?.stop();
  });

  const isOpen = (text: string, time: string) =>
    isWindowOpen(parseRebootWindow(text) as RebootWindow, Date.parse(time));

  it('is open on its days, from its start until before its end, in its zone', () => {
    const window = 'Sat,sun 02:00-05:00 Europe/Berlin';
    // 3 January 2026 is a Saturday.
    const times = ['01-03T00:59', '01-03T01:00', '01-04T03:59', '01-04T04:00', '01-05T02:00', '07-04T00:00'];
    assert.deepEqual(
      times.map((time) => isOpen(window, `2026-${time}Z`)),
      [false, true, true, false, false, true],
    );
    assert.ok(isOpen('00:00-24:00 UTC', '2026-01-06T00:00Z') && isOpen('Fri-Mon 0:00-1:00 UTC', '2026-01-04T00:30Z'));
  });

  it('goes on past midnight', () => {
    const times = ['01-03T01:00', '01-03T23:00', '01-04T01:00', '01-04T23:00'];
    assert.deepEqual(
      times.map((time) => isOpen('Sat 22:00-02:00 UTC', `2026-${time}Z`)),
      [false, true, true, false],
    );
  });

  it('is refused if it is malformed', () => {
    const malformed = ['', 'Sat', 'Caturday 01:00-02:00', 'Sat, 01:00-02:00', '1-2', '01:60-02:00', '24:00-02:00'];
    for (const text of [...malformed, '01:00-25:00', '01:00-01:00', '01:00-02:00 Mars/Olympus', '01:00-02:00 UTC x'])
      assert.equal(typeof parseRebootWindow(text), 'string', text);
  });
});
