/**
 * The guest of `scripts/release-check.d/vm` as the crowded machine, with cgroup v2 and the installed service. This process must run in
 * the guest's network namespace, where the guest's cable is plugged into the lab's bridge.
 *
 * The guest is a worker, because it is too slow for the heartbeats of a peer.
 */
import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { COPIES_LABEL } from '../../../src/api/workers/nodes.js';
import { Cluster } from '../../e2e/harness/cluster.js';
import { must } from '../../e2e/harness/command.js';
import { archiveIn, RELEASE } from '../../release/install/release.js';
import { guest, SLOW, vm, VM } from '../../release/vm/guest.js';
import type { Engine } from '../engine.js';
import { SINK_PORT } from './hogs.js';
import { localShell } from './lab-machine.js';
import type { Machine } from './machine.js';

const IMAGES = join(process.env['SKEIN_LAB_DIR'] ?? '/var/lib/skein-lab', 'images');
const CUT = 'bridge skein-vm-cut';

/** Limits that the slow guest can reach within a minute. systemd would derive a tiny limit for each unit from the first. */
const prepare = (address: string) => `set -e
printf '%s\\n' kernel.pid_max=1200 fs.file-max=20000 fs.inotify.max_user_watches=4096 net.netfilter.nf_conntrack_max=1024 \\
  vm.overcommit_memory=1 >/etc/sysctl.d/99-crowd.conf
printf '[Manager]\\nDefaultTasksMax=infinity\\n' >/etc/systemd/system.conf.d/crowd.conf
echo nf_conntrack >/etc/modules-load.d/crowd.conf
printf '[Service]\\nExecStart=perl -MIO::Socket::INET -e "%s"\\n[Install]\\nWantedBy=multi-user.target\\n' \\
  '$$s = IO::Socket::INET->new(LocalPort => ${SINK_PORT}, Listen => 4096); $$s->accept while 1' >/etc/systemd/system/sink.service
mkdir -m 700 /var/lib/skein
echo 'LABEL=data /var/lib/skein ext4 defaults 0 0' >>/etc/fstab
mount /var/lib/skein && chmod 700 /var/lib/skein && rmdir /var/lib/skein/lost+found
echo Address=${address}/24 >>/etc/systemd/network/eth0.network
ip address add ${address}/24 dev $(sed -n s/^Name=//p /etc/systemd/network/eth0.network)
modprobe nf_conntrack && sysctl -q -p /etc/sysctl.d/99-crowd.conf
systemctl daemon-reload && systemctl enable --now sink`;

export class VmMachine implements Machine {
  readonly text = 'a worker in a virtual machine with cgroup v2 and systemd';
  readonly node = 'vm';
  readonly isEmulated = true;
  readonly cluster = new Cluster();
  readonly shell = guest;

  constructor(private readonly log: (text: string) => void) {}

  get standby() {
    return this.cluster.agent(2);
  }

  async open(engine: Engine, limitMs: number): Promise<void> {
    const { cluster, log } = this;
    await must('ip', ['link', 'show', 'tap0']);
    await cluster.openHosts(3);
    await engine.prepare?.(cluster);
    const address = cluster.lab.address(1).replace(/\d+$/, '200');
    const bridge = /bridge (\w+)/.exec(await cluster.lab.run('status'))?.[1];
    await localShell.must(
      `ip address flush tap0 && ip link set tap0 master ${bridge} && ip address add 10.214.0.1/24 dev ${bridge}`,
    );
    await guest.must(prepare(address));
    log('the guest gets its images');
    await importImage('busybox', 'cat');
    // Half of the image is PostgreSQL's just-in-time compiler, and the guest takes minutes for that.
    await importImage(
      'postgres',
      "tar --delete --wildcards '*/libLLVM*' '*/libz3*' '*/llvmjit*' '*/bitcode' '*/share/perl'",
    );
    log('the guest installs the release');
    await localShell.must(
      `tar -C '${RELEASE}' -c install.sh SHA256SUMS '${basename(archiveIn(RELEASE))}' | '${VM}' ssh tar -x -C /root`,
    );
    await cluster.startAgents(limitMs);
    await guest.must(`sh install.sh --address ${address} --join '${await this.standby.createToken('--worker')}'`);
    // Without copies, the volumes could not come back after a failover.
    await cluster.kubectlMust(1, ['label', 'node', this.node, `${COPIES_LABEL}=true`]);
  }

  async restartAgent(): Promise<void> {
    await guest.must('systemctl restart skein');
  }

  async limitDisk(megabytesPerSecond: number): Promise<void> {
    await vm('bandwidth', String(megabytesPerSecond));
  }

  /** This process is no port of the bridge, so it still reaches the guest. */
  async cut(): Promise<void> {
    const rules = 'type filter hook forward priority -300; iifname tap0 drop; oifname tap0 drop;';
    await must('nft', [`table ${CUT} { chain forward { ${rules} }; }`]);
  }

  async heal(): Promise<void> {
    await must('nft', [`delete table ${CUT}`]);
  }

  async powerOff(): Promise<void> {
    await vm('power-cut');
  }

  async powerOn(): Promise<void> {
    await vm('boot');
  }

  async close(): Promise<void> {
    const { logDir } = this.cluster;
    if (existsSync(logDir)) await writeFile(join(logDir, 'vm.log'), (await guest.run('journalctl --no-pager')).stdout);
    await this.cluster.close();
    await localShell.run(`nft delete table ${CUT}; ip address add 10.214.0.1/24 dev tap0`);
  }
}

async function importImage(name: string, filter: string): Promise<void> {
  if ((await guest.run(`docker image inspect ${name}:skein`)).code === 0) return;
  const load = `docker import --change "ENV PATH=/usr/sbin:/usr/bin:/sbin:/bin" - ${name}:skein`;
  await must(
    'bash',
    ['-o', 'pipefail', '-c', `${filter} <"$1" | "$0" ssh "$2"`, VM, join(IMAGES, `${name}.tar`), load],
    SLOW,
  );
}
