import assert from 'node:assert/strict';
import { judge, type MachineFacts } from '../../../src/installation/checks.js';

describe('what a machine lacks', () => {
  const bare: MachineFacts = {
    isRoot: true,
    hostname: 'nas',
    memoryBytes: 2 ** 28,
    freeDiskBytes: 2 ** 33,
    freeDiskShare: 0.5,
    missing: ['iptables', 'btrfs'],
    engine: { name: 'Docker Engine', package: 'docker.io', problem: 'no socket' },
    hasSystemd: true,
    hasNetwork: true,
    packageManager: 'apt-get',
    firewalls: [],
    networkd: 'off',
  };
  const problems = (facts: MachineFacts) => judge(facts).filter(({ level }) => level !== 'ok');

  it('is told with the packages that bring it, those for volumes among them', () => {
    assert.deepEqual(
      problems(bare).map(({ level, packages }) => [level, packages]),
      [
        ['error', ['iptables']],
        ['error', ['docker.io']],
        ['warning', ['btrfs-progs']],
        ['warning', undefined],
      ],
    );
  });

  it('is nothing but one open port for a witness', () => {
    assert.deepEqual(
      problems({ ...bare, engine: undefined, firewalls: ['ufw'] }).map(({ text }) => text),
      ['ufw is on: the other machines must reach TCP 7443 here'],
    );
  });
});
