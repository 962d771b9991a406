import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  hasMemoryCgroup,
  judge,
  outdatedPrograms,
  readMachine,
  type MachineFacts,
} from '../../../src/installation/checks.js';
import { commandForSudo } from '../../../src/installation/layout.js';
import { installFindings, installWithApt, isEnterpriseLinux } from '../../../src/installation/packages.js';
import type { Command } from '../../../src/platform/host/command.js';

function depsOf(run: Command['run']) {
  let nowMs = 0;
  const sleep = (ms: number) => {
    nowMs += ms;
    return Promise.resolve();
  };
  return { command: { run }, clock: { monotonicMs: () => nowMs, sleep } };
}

describe('the facts of a machine', () => {
  it('include a ufw that answers in another language unless it is told not to', async () => {
    const run = (program: string, args: readonly string[]) => {
      const line = [program, ...args].join(' ');
      const stdout = /LC_ALL=C LANGUAGE=C/.test(line) ? 'Status: active' : 'Status: Aktiv';
      return Promise.resolve({ code: line.includes('ufw') ? 0 : 1, stdout, stderr: '' });
    };
    const settings = { path: '', dataDir: tmpdir(), engine: undefined, hasNetwork: false, servesIngress: false };
    assert.deepEqual((await readMachine({ run }, settings)).firewalls, ['ufw']);
  });
});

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
    isEnterpriseLinux: false,
    hasMemoryCgroup: true,
    kernel: '6.12.48+deb13-amd64',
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

  it('includes what policies, Ingresses, builds and load balancers need, without refusing the machine', () => {
    const found = problems({ ...fit, missing: ['nft', 'haproxy', 'docker', 'arping'] });
    assert.deepEqual(
      found.map(({ level, remedy }) => `${level}: ${remedy}`),
      [
        'warning: apt-get install -y nftables',
        'warning: apt-get install -y haproxy',
        'warning: apt-get install -y docker-cli docker-buildx',
        'warning: apt-get install -y iputils-arping',
      ],
    );
    assert.match(found[0]?.text ?? '', /a NetworkPolicy selects.* do not start/);
  });

  it('is installed even if the distribution lacks one of the packages', async () => {
    const installed: string[] = [];
    const run = (_: string, args: readonly string[]) => {
      if (args.includes('wireguard-go'))
        return Promise.resolve({ code: 100, stdout: '', stderr: 'E: Unable to locate package wireguard-go' });
      if (args.includes('install') && !args.includes('--simulate')) installed.push(...args);
      return Promise.resolve({ code: 0, stdout: '', stderr: '' });
    };
    await assert.rejects(installWithApt(depsOf(run), ['nftables', 'wireguard-go', 'haproxy']), /Unable to locate/);
    assert.deepEqual(installed.slice(-2), ['nftables', 'haproxy']);
  });

  it("is installed once the machine's own update has released the package lists", async () => {
    let updates = 0;
    const stderr = 'E: Could not get lock /var/lib/apt/lists/lock. It is held by process 1 (apt-get)';
    const lockedFor = (count: number) => (_: string, args: readonly string[]) => {
      if (args.includes('update')) updates++;
      return Promise.resolve({ code: updates > count ? 0 : 100, stdout: '', stderr });
    };
    await installWithApt(depsOf(lockedFor(3)), ['nftables']);
    assert.equal(updates, 4);
    await assert.rejects(installWithApt(depsOf(lockedFor(Infinity)), ['nftables']), /Could not get lock/);
  });

  it("includes what Buildah's sandbox runs", () => {
    const found = problems({ ...bare, missing: ['mkfs.ext4', 'pivot_root'] }).filter(({ text }) =>
      /cannot build/.test(text),
    );
    assert.deepEqual(
      found.flatMap(({ packages }) => packages),
      ['e2fsprogs', 'util-linux-extra'],
    );
  });

  it('says why a machine would not build', () => {
    const about = (facts: Partial<MachineFacts>) =>
      problems({ ...bare, ...facts }).flatMap(({ text, remedy }) => (/build/.test(text) ? `${text}: ${remedy}` : []));
    assert.match(about({ lacksBuildah: true }).join(), /has no Buildah.*scripts\/fetch-buildah/);
    assert.match(about({ kernel: '5.10.0-30-amd64' }).join(), /install Linux 5\.11/);
    assert.deepEqual([about({ kernel: '5.11.0' }), about({ kernel: '6.1.0' })], [[], []]);
  });

  it('includes WireGuard, as a warning', () => {
    const found = problems({ ...bare, missing: ['wg', 'wireguard-go'] }).filter(({ text }) =>
      text.includes('encrypted'),
    );
    assert.deepEqual(
      found.map(({ level, remedy }) => [level, remedy]),
      [
        ['warning', 'apt-get install -y wireguard-tools'],
        ['warning', 'apt-get install -y wireguard-go'],
      ],
    );
  });

  it('is installed unasked where it protects pods, with any package manager', async () => {
    const missing = ['nft', 'haproxy', 'wg'];
    const lines: string[] = [];
    const run = (program: string, args: readonly string[]) => {
      lines.push([program, ...args].join(' '));
      return Promise.resolve({ code: 0, stdout: '', stderr: '' });
    };
    const protecting = (packageManager: string | undefined) =>
      judge({ ...bare, missing, packageManager }).filter(({ protects }) => protects);
    await installFindings(depsOf(run), protecting('dnf'));
    assert.deepEqual(lines.splice(0), ['dnf install -y nftables', 'dnf install -y wireguard-tools']);
    await installFindings(depsOf(run), protecting('apt-get'));
    assert.match(lines.join(), /^env .* apt-get .* install .* nftables wireguard-tools$/);
    await assert.rejects(installFindings(depsOf(run), protecting(undefined)), /no known package manager/);
  });

  it("names the package of the kernel's modules when iptables cannot write a rule", () => {
    const iptables = {
      problem: 'Extension comment revision 0 not supported',
      modulesPackage: 'kernel-modules-extra-6.12',
    };
    assert.deepEqual(problems({ ...bare, missing: [], isEnterpriseLinux: true, iptables })[0], {
      level: 'error',
      text: 'the kernel refuses iptables rules: Extension comment revision 0 not supported',
      remedy: 'dnf install -y kernel-modules-extra-6.12',
    });
  });

  it('is nothing but one open port for a witness', () => {
    assert.deepEqual(
      problems({ ...bare, engine: undefined, firewalls: ['ufw'] }).map(({ text }) => text),
      ['ufw is on: the other machines must reach TCP 7443 here'],
    );
  });

  const fit: MachineFacts = {
    ...bare,
    memoryBytes: 2 ** 32,
    missing: [],
    engine: { name: 'Docker Engine', package: 'docker.io', problem: undefined },
  };

  it('is a newer version of the programs that are too old', async () => {
    const found = async (outputs: Record<string, string>) => {
      const run = (program: string) =>
        program in outputs
          ? Promise.resolve({ code: 0, stdout: outputs[program] ?? '', stderr: '' })
          : Promise.reject(new Error('ENOENT'));
      return problems({ ...fit, outdated: await outdatedPrograms({ run }) }).map(({ text }) => text);
    };
    assert.deepEqual(
      await found({
        restic: 'restic 0.12.1 compiled with go1.18.1 on linux/amd64',
        haproxy: 'HAProxy version 2.4.24-0ubuntu0.22.04.1 2023/10/31',
        nft: 'nftables v0.9.3 (Topsy)',
        'ganesha.nfsd': 'NFS-Ganesha Release = V3.5',
      }),
      [
        'restic 0.12.1 is too old: scheduled backups need 0.14 or later',
        'haproxy 2.4.24 is too old: Ingresses and Gateways need 2.6 or later',
        'nft 0.9.3 is too old: NetworkPolicies need 0.9.4 or later',
        'ganesha.nfsd 3.5 is too old: shared volumes need 4.0 or later',
      ],
    );
    assert.deepEqual(await found({ restic: 'restic 0.14.0', haproxy: 'HAProxy version 3.0.11', nft: 'nftables' }), []);
  });

  it('is a WireGuard that can be set up', () => {
    assert.match(
      problems({ ...fit, wireguardProblem: 'denied' })[0]?.text ?? '',
      /^WireGuard cannot be set up.*denied/,
    );
  });

  it('is a kernel that is too old for busy databases, by its true patch level', () => {
    const textsOf = (kernel: string) => problems({ ...fit, kernel }).map(({ text }) => text);
    assert.deepEqual(textsOf('6.8.0-50-generic #51-Ubuntu SMP Ubuntu 6.8.0-50.51-generic 6.8.12'), []);
    assert.deepEqual(textsOf('6.1.0-28-amd64 #1 SMP Debian 6.1.119-1'), [
      "with the kernel 6.1.0-28-amd64, a large upload can hold up a database's commits",
    ]);
    assert.match(textsOf('5.15.0-130-generic').join(), /points only before updates, and a large upload/);
  });

  it('is the memory cgroup on Raspberry Pi OS', async () => {
    const root = await mkdtemp(join(tmpdir(), 'skein-cgroup-'));
    try {
      assert.equal(await hasMemoryCgroup(root), false, 'cgroup v1 without the controller');
      await writeFile(join(root, 'cgroup.controllers'), 'cpuset cpu io pids\n');
      assert.equal(await hasMemoryCgroup(root), false);
      await writeFile(join(root, 'cgroup.controllers'), 'cpuset cpu io memory\n');
      assert.equal(await hasMemoryCgroup(root), true);
    } finally {
      await rm(root, { recursive: true });
    }
    assert.deepEqual(problems(fit), []);
    assert.match(problems({ ...fit, hasMemoryCgroup: false })[0]?.remedy ?? '', /cgroup_enable=memory.*cmdline\.txt/);
  });

  it('is another Docker Engine where that is a snap, but none is installed beside it', () => {
    const engine = { name: 'Docker Engine', package: 'docker.io', problem: undefined, isSnap: true };
    assert.deepEqual(
      problems({ ...fit, engine }).map(({ level, remedy, packages }) => [level, remedy, packages]),
      [['error', 'snap remove docker && apt-get install -y docker.io', undefined]],
    );
  });

  it("comes from Docker's repository on RHEL, and from the distribution elsewhere", () => {
    const remedies = (packageManager: string, osRelease: string) =>
      problems({
        ...fit,
        engine: bare.engine,
        missing: ['ip', 'conntrack'],
        packageManager,
        isEnterpriseLinux: isEnterpriseLinux(osRelease),
      })
        .map(({ remedy }) => remedy)
        .join('; ');
    for (const osRelease of ['ID="rhel"\nID_LIKE="fedora"', 'ID="rocky"\nID_LIKE="rhel centos fedora"']) {
      assert.match(
        remedies('dnf', osRelease),
        /docker-ce\.repo && dnf install -y docker-ce && systemctl enable --now docker;/,
      );
    }
    for (const osRelease of ['ID=fedora', 'ID="amzn"\nID_LIKE="centos rhel fedora"']) {
      assert.equal(
        remedies('dnf', osRelease),
        'dnf install -y iproute; dnf install -y docker; dnf install -y conntrack-tools',
      );
    }
    assert.match(remedies('zypper', 'ID="opensuse-leap"'), /^zypper install -y iproute2;/);
  });
});

describe('the command that is shown after an installation', () => {
  const debian = { path: '/usr/local/bin:/usr/bin', isEnterpriseLinux: false, hasCommandInUsrBin: false };

  it('has its full path where sudo would not find it', () => {
    assert.equal(commandForSudo(debian), 'skein');
    assert.equal(commandForSudo({ ...debian, path: '/sbin:/bin:/usr/sbin:/usr/bin' }), '/usr/local/bin/skein');
    assert.equal(commandForSudo({ ...debian, isEnterpriseLinux: true }), '/usr/local/bin/skein');
    assert.equal(commandForSudo({ ...debian, isEnterpriseLinux: true, hasCommandInUsrBin: true }), 'skein');
  });
});
