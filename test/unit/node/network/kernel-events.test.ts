import assert from 'node:assert/strict';
import { ADDRESSES_AND_ROUTES, KernelEvents, RULES } from '../../../../src/node/network/kernel-events.js';
import type { Followed } from '../../../../src/platform/host/line-monitor.js';
import { ManualClock } from '../../../simulator/manual-clock.js';

describe('what the kernel tells of a network', () => {
  const { changeOf } = ADDRESSES_AND_ROUTES;

  it('is told of addresses, and of our routes that others removed', () => {
    assert.equal(changeOf('2: eth0    inet 10.0.0.1/24 brd 10.0.0.255 scope global eth0'), 'address');
    assert.equal(changeOf('Deleted 2: eth0    inet 10.0.0.1/24 scope global eth0'), 'address');
    assert.equal(changeOf('Deleted 10.244.2.0/24 via 10.0.0.2 dev eth0 proto 83 '), 'route-lost');
    assert.equal(changeOf('10.244.2.0/24 via 10.0.0.2 dev eth0 proto 83 '), undefined);
    assert.equal(changeOf('Deleted 10.1.0.0/24 dev eth0 proto kernel scope link'), undefined);
    assert.equal(changeOf('       valid_lft forever preferred_lft forever'), undefined);
  });

  it('is told of rules that others removed, and those may be gone that nobody told of', async () => {
    const jump = '-4 -t nat -D PREROUTING -m comment --comment "kubernetes service portals" -j KUBE-SERVICES';
    assert.equal(RULES.changeOf(` EVENT: ${jump}`), 'rules-lost');
    assert.equal(RULES.changeOf(` EVENT: ${jump.replace('-D', '-A')}`), undefined);
    assert.equal(RULES.changeOf(' EVENT: -4 -t nat -D KUBE-SERVICES -d 10.96.0.1/32 -j KUBE-SVC-A'), undefined);
    const clock = new ManualClock();
    const runs: Followed[] = [];
    const events = new KernelEvents({ clock }, RULES, (_program, _args, followed) => {
      runs.push(followed);
      return { stop: () => undefined };
    });
    const heard: string[] = [];
    events.onChange((change) => heard.push(change));
    await events.start();
    runs[0]?.onLine('NEWGEN: GENID=3 PID=11048 NAME=iptables');
    runs[0]?.onEnd();
    await clock.advance(1_000);
    runs[1]?.onEnd();
    await clock.advance(60_000);
    assert.deepEqual([runs.length, heard], [3, ['events-missed']]);
    await events.stop();
  });

  it('goes on after `ip` ended', async () => {
    const clock = new ManualClock();
    const runs: Followed[] = [];
    const events = new KernelEvents({ clock }, ADDRESSES_AND_ROUTES, (_program, _args, followed) => {
      runs.push(followed);
      return { stop: () => undefined };
    });
    const heard: string[] = [];
    events.onChange((change) => heard.push(change));
    await events.start();
    runs[0]?.onEnd();
    await clock.advance(1_000);
    runs[1]?.onLine('2: eth0    inet 10.0.0.1/24 scope global eth0');
    assert.deepEqual([runs.length, heard], [2, ['address']]);
    await events.stop();
  });
});
