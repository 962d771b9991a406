import assert from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { loadConfig } from '../../../../src/agent/config-loader.js';
import {
  chooseAddress,
  defaultDeviceOf,
  MachineAddress,
  type MachineNetwork,
} from '../../../../src/platform/host/machine-address.js';
import { listenHostOf, machineNames } from '../../../../src/cluster/joining/machine-names.js';
import { silentLogger } from '../../../../src/base/log.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

const HEAD = 'Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT';
const route = (device: string, destination: string, mask: string, metric = 0) =>
  [device, destination, '0101A8C0', '0003', 0, 0, metric, mask, 0, 0, 0].join('\t');

const network = (defaultDevice: string | undefined, ...list: [device: string, ip: string][]): MachineNetwork => ({
  defaultDevice,
  addresses: list.map(([device, ip]) => ({ device, ip, isBridge: /^(br|docker)/.test(device) })),
});

describe('the address that a machine is known by', () => {
  it('is that of the default route, which a VPN beside it is not', () => {
    const vpn = [route('tun0', '00000000', '00000080'), route('tun0', '00000080', '00000080')];
    const routes = [
      HEAD,
      ...vpn,
      route('wlan0', '00000000', '00000000', 600),
      route('eth0', '00000000', '00000000', 100),
    ];
    assert.equal(defaultDeviceOf(routes.join('\n')), 'eth0');
    assert.equal(defaultDeviceOf([HEAD, ...vpn].join('\n')), undefined);
    const machine = network('eth0', ['tun0', '10.8.0.2'], ['docker0', '172.17.0.1'], ['eth0', '192.168.1.7']);
    assert.equal(chooseAddress(machine, undefined), '192.168.1.7');
    assert.equal(chooseAddress(network('br0', ['br0', '192.168.1.7']), undefined), '192.168.1.7');
  });

  it('is the one at which a peer was reached, also after a restart, unless one is configured', async () => {
    const dataDir = await mkdtemp(join(tmpdir(), 'skein-address-'));
    const read = () => Promise.resolve(network('eth1', ['eth0', '10.0.0.2'], ['eth1', '10.9.0.2']));
    const find = (more = {}) =>
      MachineAddress.find({ clock: new ManualClock(), log: silentLogger, read }, { dataDir, ...more });
    try {
      for (const configured of [{ address: '10.9.0.2' }, { listenAddress: '10.9.0.2' }]) {
        const fixed = await find(configured);
        await fixed.prefer('10.0.0.2');
        assert.equal(fixed.current, '10.9.0.2');
      }
      const address = await find();
      const seen: string[] = [];
      address.onChange(() => seen.push(address.current));
      for (const ip of ['127.0.0.1', '203.0.113.1', undefined, '10.0.0.2', '10.0.0.2']) await address.prefer(ip);
      assert.deepEqual(seen, ['10.0.0.2']);
      assert.equal((await find()).current, '10.0.0.2');
    } finally {
      await rm(dataDir, { recursive: true });
    }
  });

  it('is never a bridge of Docker when there is no route yet', () => {
    assert.equal(chooseAddress(network(undefined, ['docker0', '172.17.0.1']), undefined), '127.0.0.1');
    assert.equal(chooseAddress(network(undefined, ['docker0', '172.17.0.1']), '192.168.1.7'), '192.168.1.7');
    assert.equal(
      chooseAddress(network(undefined, ['docker0', '172.17.0.1'], ['eth1', '10.1.1.1']), undefined),
      '10.1.1.1',
    );
    assert.equal(chooseAddress(network('eth0', ['eth0', '169.254.7.7']), undefined), '127.0.0.1');
  });

  it('stays while the machine has it, whatever route is the default', () => {
    const docked = network('eth0', ['eth0', '10.1.1.1'], ['wlan0', '192.168.1.7']);
    assert.equal(chooseAddress(docked, '192.168.1.7'), '192.168.1.7');
    assert.equal(chooseAddress(docked, '192.168.1.8'), '10.1.1.1');
  });
});

describe('a machine that moves', () => {
  let dataDir: string;
  beforeEach(async () => {
    dataDir = await mkdtemp(join(tmpdir(), 'skein-address-'));
  });
  afterEach(() => rm(dataDir, { recursive: true, force: true }));

  it('says so once, soon after the kernel does, and remembers where it was', async () => {
    const clock = new ManualClock();
    let now = network(undefined);
    let changed: () => void = () => undefined;
    const events = {
      onChange(listener: () => void) {
        changed = listener;
        return () => undefined;
      },
    };
    const deps = { clock, log: silentLogger, read: () => Promise.resolve(now), events };
    const machine = await MachineAddress.find(deps, { dataDir });
    const heard: string[] = [];
    machine.onChange(() => heard.push(machine.current));
    await machine.start();
    assert.equal(machine.current, '127.0.0.1', 'before DHCP');
    const move = async (next: MachineNetwork) => {
      now = next;
      changed();
      changed();
      await clock.advance(1_000);
      // What is remembered is written to disk.
      await machine.stop();
      await machine.start();
    };
    await move(network('eth0', ['eth0', '192.168.1.7']));
    await move(network(undefined));
    assert.equal(machine.current, '192.168.1.7', 'a pulled cable is no new address');
    await move(network('eth0', ['eth0', '10.0.0.4'], ['eth1', '10.9.0.4']));
    assert.deepEqual(heard, ['192.168.1.7', '10.0.0.4']);
    assert.deepEqual(machine.all, ['10.0.0.4', '10.9.0.4']);
    await machine.stop();
    now = network(undefined);
    assert.equal((await MachineAddress.find(deps, { dataDir })).current, '10.0.0.4');
  });

  it('may be told an address that is mapped to it, and then listens on its own', async () => {
    const read = () => Promise.resolve(network('eth0', ['eth0', '10.0.0.4']));
    const find = (address: string) =>
      MachineAddress.find({ clock: new ManualClock(), log: silentLogger, read }, { dataDir, address });
    const mapped = await find('203.0.113.9');
    assert.deepEqual(
      [mapped.current, mapped.own, mapped.all],
      ['203.0.113.9', '10.0.0.4', ['203.0.113.9', '10.0.0.4']],
    );
    assert.equal(listenHostOf({ address: '203.0.113.9' }, mapped), '0.0.0.0');
    assert.equal(listenHostOf({ address: '203.0.113.9', listenAddress: '10.0.0.4' }, mapped), '10.0.0.4');
    assert.equal(listenHostOf({ address: '10.0.0.4' }, await find('10.0.0.4')), '10.0.0.4');
  });
});

describe('the names of a machine', () => {
  it('are its own, those in the domains it searches, and those configured', () => {
    const { tlsNames } = loadConfig({ tlsNames: 'api.example.org, 198.51.100.7' }, {}, undefined);
    assert.deepEqual(machineNames({ tlsNames }, { all: ['10.0.0.4'] }, { name: 'Box', searches: ['lan'] }), {
      addresses: ['10.0.0.4', '198.51.100.7'],
      dnsNames: ['box', 'box.local', 'box.lan', 'api.example.org'],
    });
    assert.throws(() => loadConfig({ tlsNames: 'a name' }, {}, undefined), /tlsNames.*"a name" is neither/);
  });
});
