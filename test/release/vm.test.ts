/**
 * Installs a release in a virtual machine, and checks what only a machine with its own kernel can show. Run
 * `scripts/release-check.d/vm up` first. The machine outlives the run, so `-g` can repeat any test after "installs".
 */
import assert from 'node:assert/strict';
import { readFile, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { must } from '../e2e/harness/command.js';
import { dump, note } from '../e2e/harness/report.js';
import { archiveIn, RELEASE } from './install/release.js';
import {
  apply,
  curl,
  fields,
  guest,
  GUEST,
  KUBECONFIG,
  kubectl,
  MANIFESTS,
  remove,
  reportOf,
  RUN,
  SLOW,
  until,
  untilPrints,
  untilSucceeds,
  vm,
  VM,
} from './vm/guest.js';
import { outside, OUTSIDE, useOutsideAgents } from './vm/outside.js';

const FRESH_STATE = join(RUN, 'before');
const DROP_INS = '/run/systemd/system/skein.service.d';

const serving = () => untilPrints('the Service answers', /^web/, () => curl(`http://${GUEST}:30080/`));
const inPod = (pod: string, script: string) => kubectl(`exec ${pod} -c c -- sh -c`, script);

async function install(options = ''): Promise<void> {
  await guest.must(`sh install.sh --image image.tar ${options}`);
  await writeFile(KUBECONFIG, await guest.must('cat /var/lib/skein/admin.kubeconfig'));
  await untilPrints('the node is ready', / Ready/, () => kubectl('get nodes'));
}

async function uninstall(): Promise<void> {
  await guest.must('skein uninstall --yes --allow-data-loss');
  assert.equal((await guest.run('pgrep -c haproxy')).stdout, '0\n', 'HAProxy still runs');
  await guest.assertState(await readFile(FRESH_STATE, 'utf8'));
}

async function serveIngress(): Promise<void> {
  await apply('web');
  await apply('ingress');
  await untilPrints('the Ingress answers', /^web/, () => curl('-H', 'Host: web.test', `http://${GUEST}/`));
}

async function prepareGuest(): Promise<void> {
  const copy = 'tar -C "$1" -c install.sh SHA256SUMS "$2" | "$0" ssh tar -x -C /root';
  await must('bash', ['-o', 'pipefail', '-c', copy, VM, RELEASE, basename(archiveIn(RELEASE))], SLOW);
  await guest.must(`mkdir -p image/bin image/tmp && cp "$(command -v busybox)" image/bin/ &&
    chroot image /bin/busybox --install /bin &&
    tar -C image -c . | docker import - busybox:1.36 && docker save -o image.tar busybox:1.36`);
  await guest.must(`mkdir -p /var/tmp/export &&
    echo "/var/tmp/export *(rw,no_root_squash,no_subtree_check)" >/etc/exports && systemctl enable --now nfs-server`);
  note(
    await guest.must(`. /etc/os-release; echo "$PRETTY_NAME, Linux $(uname -r), $(stat -fc %T /sys/fs/cgroup)," \\
      $(dpkg-query -W systemd docker.io containerd haproxy)`),
  );
  // An empty table stays once it was used, and belongs to nobody.
  await guest.must('iptables -t mangle -A FORWARD && iptables -t mangle -F');
  await writeFile(FRESH_STATE, await guest.state());
}

/** If this test fails, the rest of its suite is skipped. Any other failure stops nothing. */
function itInstalls(title: string, test: () => Promise<void>): void {
  const installation = it(`installs, ${title}`, test);
  beforeEach(function () {
    if (installation.isFailed()) this.skip();
  });
}

function itRunsPods(): void {
  it('serves a Service, and measures its pod', async () => {
    await apply('web');
    await serving();
    await untilPrints('kubectl top shows the pod', /web/, () => kubectl('top pod web'));
  });

  it('sets cgroup v2 limits, and kills a container whose child exceeds them', async () => {
    await apply('limits');
    assert.match(await reportOf('limits'), /memory\.max=33554432\ncpu\.max=20000 100000\nmemory\.oom\.group=1/);
    await untilPrints('the container is killed', /OOMKilled/, () =>
      fields('pod limits', '{.status.containerStatuses[0].state}'),
    );
    await remove('limits');
  });

  it('reserves memory and processes for the agent', async () => {
    const figure = async (path: string) => Number(await guest.must(`cat ${path}`));
    for (const group of ['system.slice', 'system.slice/skein.service'])
      assert.ok((await figure(`/sys/fs/cgroup/${group}/memory.min`)) > 0);
    await guest.must('systemctl daemon-reload');
    assert.ok(
      (await figure('/sys/fs/cgroup/kubepods.slice/pids.max')) < (await figure('/proc/sys/kernel/threads-max')),
    );
  });

  it('resizes a pod that has its own limits and an image volume', async () => {
    const slice = '/sys/fs/cgroup/kubepods.slice/kubepods-pod*.slice';
    await apply('resize');
    await reportOf('resize');
    assert.match(await inPod('resize', 'ls /image'), /busybox/);
    assert.equal(await guest.must(`cat ${slice}/memory.max ${slice}/cpu.max`), '134217728\n50000 100000');
    const spec = {
      resources: { limits: { memory: '192Mi' } },
      containers: [{ name: 'c', resources: { limits: { memory: '64Mi', cpu: '400m' } } }],
    };
    await kubectl('patch pod resize --subresource resize -p', JSON.stringify({ spec }));
    await untilPrints('the pod is resized', /^64Mi 192Mi$/, () =>
      fields('pod resize', '{.status.containerStatuses[0].resources.limits.memory} {.status.resources.limits.memory}'),
    );
    await guest.must('systemctl daemon-reload');
    assert.equal(await inPod('resize', 'cd /sys/fs/cgroup && cat memory.max cpu.max'), '67108864\n40000 100000');
    assert.equal(await guest.must(`cat ${slice}/memory.max`), '201326592');
    await untilPrints('swap is off and the group kill is on after the reload', /^0\n1$/, () =>
      inPod('resize', 'cd /sys/fs/cgroup && cat memory.swap.max memory.oom.group'),
    );
    await remove('resize');
    await until("the pod's slice is gone", guest.succeeds(`! ls -d ${slice}`));
  });

  it('weighs a pod like a container with the same request, and gives it a host name', async () => {
    await apply('weights');
    await reportOf('weights');
    assert.equal(
      await guest.must('cat /sys/fs/cgroup/kubepods.slice/kubepods-pod*.slice/cpu.weight'),
      await inPod('weights', 'cat /sys/fs/cgroup/cpu.weight'),
    );
    assert.equal(await inPod('weights', 'cat /etc/hostname'), 'weights');
    await remove('weights');
  });

  it('enforces the default AppArmor profile and a local one', async () => {
    await guest.must('apparmor_parser --replace', await readFile(join(MANIFESTS, 'apparmor-profile'), 'utf8'));
    await apply('apparmor');
    assert.match(await reportOf('apparmor-default'), /\(enforce\)/);
    assert.match(await reportOf('apparmor-localhost'), /deny-tmp \(enforce\).*Permission denied/s);
    await remove('apparmor');
  });

  it('runs a privileged container', async () => {
    await apply('privileged');
    assert.match(await reportOf('privileged'), /unconfined.?.sees the disk.may mount.0::\/kubepods\.slice\//s);
    await remove('privileged');
  });
}

function itBuilds(): void {
  it('builds an image in a sandbox', async () => {
    const copy = 'tar -C "$1" -c build | "$0" ssh tar -x -C /root';
    await must('bash', ['-o', 'pipefail', '-c', copy, VM, MANIFESTS], SLOW);
    await guest.must(
      `cd build && WORD=hidden skein up --build-on vm --build-memory 512Mi --build-disk 1Gi --timeout 20m`,
    );
    await untilPrints('the image has what its step saw', /hidden +0 +[1-9]\d+ .*Seccomp:\s2.*done/s, () =>
      guest.must('cd build && WORD=hidden skein logs built'),
    );
    await guest.must('cd build && WORD=hidden skein down');
  });
}

function itWritesToSlowDisks(): void {
  it('lets a container with a memory limit write as fast as one without', async () => {
    const secondsOf = async (container: string) => {
      const script = `time -p dd if=/dev/zero of=/data/file bs=1M count=60 conv=fsync && rm /data/file`;
      const output = await kubectl(`exec slow-disk -c ${container} -- sh -c`, `(${script}) 2>&1`);
      return Number(/real ([\d.]+)/.exec(output)?.[1]);
    };
    await apply('slow-disk');
    await reportOf('slow-disk -c c');
    await vm('bandwidth', '6');
    try {
      // The agent measures the disk during the first.
      const [, free, limited] = [await secondsOf('c'), await secondsOf('c'), await secondsOf('limited')];
      const limit = await guest.must('cd /sys/fs/btrfs/*/bdi && cat strict_limit max_bytes');
      note(
        `60 MiB took ${free} s, and ${limited} s with a memory limit; strict and bytes: ${limit.split('\n').join()}`,
      );
      assert.match(limit, /^1\n/);
      assert.ok(limited < 2 * free);
    } finally {
      await vm('bandwidth', '0');
      await remove('slow-disk');
    }
  });
}

function itSurvivesRestarts(): void {
  it('keeps acknowledged writes and synced files in a power cut', async () => {
    const configMap = `configmap acknowledged-${process.pid}`;
    await apply('web');
    await apply('volume');
    assert.match(await reportOf('volume'), / btrfs /);
    await serving();
    await kubectl(`create ${configMap} --from-literal=kept=yes`);
    await vm('power-cut');
    await vm('boot');
    await untilPrints('the write is there', /^yes$/, () => fields(configMap, '{.data.kept}'));
    await untilPrints('the file is there', /starts: 2/, () => kubectl('logs volume'));
    await serving();
    await remove('volume');
  });

  it('stops pods in order at a reboot, and none at a restart of the service', async () => {
    await apply('reboot');
    await reportOf('reboot');

    // `skein upgrade` brings no drop-ins, so the agent has to write them. The emulated CPU needs a larger budget.
    await guest.must(`rm /etc/systemd/system/*.d/skein-shutdown.conf && mkdir -p ${DROP_INS}`);
    await guest.must(`cat >${DROP_INS}/reboot.conf`, '[Service]\nEnvironment=SKEIN_SHUTDOWN_SECONDS=400\n');
    await guest.must('systemctl daemon-reload && systemctl restart skein');
    await untilPrints('the drop-ins are back', /skein\.service/, () =>
      guest.must("systemctl show --value -p Before 'docker-*.scope' 'skein-*.scope'"),
    );
    await untilPrints('the pod is ready', /^0 true$/, () =>
      fields('pod reboot', '{.status.containerStatuses[0].restartCount} {.status.containerStatuses[0].ready}'),
    );
    assert.equal(await inPod('reboot', 'cat /data/log'), 'start');

    // The pod's hook takes longer than this, so the agent has to ask systemd for more time.
    await guest.must(`echo TimeoutStopSec=30 >>${DROP_INS}/reboot.conf && systemctl daemon-reload`);
    const bootId = () => guest.must('cat /proc/sys/kernel/random/boot_id');
    const previous = await bootId();
    // The connection may end before the command does.
    await guest.run('systemctl reboot --no-block');
    await until('the machine has rebooted', async () => (await bootId()) !== previous);
    await untilPrints('the pod starts again', /emptyDir: start start/, () => kubectl('logs reboot'));
    assert.match(await kubectl('logs reboot'), /volume: start hook terminated start ;/);
    assert.match(
      await guest.must('journalctl -b -1 -u skein -o cat --no-pager | tail -n 40'),
      /ready for the shutdown.*stopped/s,
    );
    await until(
      'the mark is gone',
      async () => !(await kubectl('get nodes -o yaml')).includes('skein.dev/maintenance'),
    );
    assert.equal(await fields('nodes', '{..conditions[?(@.type=="skein.dev/OrderlyShutdown")].message}'), '');
    await kubectl('delete pod reboot --grace-period 1');
    await remove('reboot');
  });
}

function describeWireGuard(): void {
  describe("the kernel's WireGuard", () => {
    const { peer } = useOutsideAgents();
    const routes = () => guest.must('ip route show proto 83');

    it('reaches wireguard-go over UDP and over a stream, until that peer is removed', async () => {
      await apply('web');
      await serving();
      const pod = await fields('pod web', '{.status.podIP}');
      const tunnel = (how: string, device: RegExp) =>
        untilSucceeds(`the tunnel works ${how} (see ${peer.logFile})`, async () => {
          assert.match(await outside.must(`ip route get ${pod}`), device);
          assert.match(await routes(), device);
          assert.match(await curl(`http://${pod}:8080/`), /^web/);
        });

      await peer.join();
      await tunnel('over UDP', /dev skein-wg-/);
      assert.match(await guest.must('ip -br link show type wireguard'), /skein-wg-/);
      await untilPrints('the route has the path MTU', /dev skein-wg-.* mtu 1420/, routes);
      await untilPrints('the segment size is clamped', /TCPMSS/, () => guest.must('iptables-save -t mangle'));
      await untilPrints("the other node's NodePort answers", /^web/, () =>
        guest.must(`curl -sf -m 30 http://${OUTSIDE}:30080/`),
      );

      await outside.must('iptables -t raw -A PREROUTING -i tap0 -p udp -j DROP');
      await tunnel('over a stream', /dev skein-ws-/);
      await outside.must('iptables -t raw -F');
      await tunnel('over UDP again', /dev skein-wg-/);

      await guest.must('systemctl stop skein');
      await tunnel('without the agent', /dev skein-wg-/);
      await guest.must('systemctl start skein');

      await until('the other peer is removed', guest.succeeds('skein peer remove outside --force'));
      await untilPrints('its key is revoked', /^$/, () => guest.must('wg show all peers'));
      await serving();
    });
  });
}

function describeSharedVolume(): void {
  describe('a shared volume', () => {
    const { peer, witness } = useOutsideAgents();
    const first = (script: string) => inPod('shared-first', script);
    const client = (script: string) => inPod('shared-client', script);

    afterEach('delete the volume and remove the peers', async () => {
      try {
        await kubectl('uncordon outside');
        await remove('shared-client');
        await remove('shared-volume');
        await untilPrints('the volume is deleted', /^$/, () =>
          fields('pv', '{.items[?(@.spec.storageClassName=="shared")].metadata.name}'),
        );
      } finally {
        await witness.stop();
        await guest.run('skein peer remove witness --force; skein peer remove outside --force');
      }
    });

    it('is mounted by the kernel, outlives both agents, and moves to its copy', async () => {
      await peer.join();
      // With only two peers no volume is fenced.
      await witness.join('--witness');
      await until(
        `there are three peers (see ${witness.logFile})`,
        guest.succeeds('skein status | grep " 3 of 3 peers"'),
      );
      await apply('shared-volume');
      await untilSucceeds(`the first pod writes (see ${peer.logFile})`, () =>
        first('mkdir -p /data/part && echo first >/data/part/log'),
      );
      await apply('shared-client');
      await untilPrints('the client has the mount', / nfs4 .*,hard,/, () => client('grep " /data " /proc/mounts'));
      await client(
        'echo client >>/part/log && chown 1234:5678 /part/log && dd if=/dev/zero of=/data/large bs=1M count=8',
      );
      assert.equal(
        await first('cat /data/part/log; stat -c %u:%g /data/part/log; stat -c %s /data/large'),
        'first\nclient\n1234:5678\n8388608',
      );
      assert.match(
        await client('dd if=/dev/zero of=/data/large bs=1M count=40 conv=fsync 2>&1; rm /data/large'),
        /quota exceeded/,
      );

      await peer.stop('SIGKILL');
      await untilPrints('the guard freezes the NFS server', /T/, () => outside.must('ps -o state= -C ganesha.nfsd'));
      await peer.start();
      await untilSucceeds('the client writes after the server was fenced', () => client('echo fenced >>/part/log'));
      await guest.must('systemctl restart skein');
      await untilSucceeds('the client writes after its agent restarted', () => client('echo restarted >>/part/log'));
      assert.equal(await fields('pod shared-client', '{.status.containerStatuses[0].restartCount}'), '0');

      await untilSucceeds('there is a copy', () =>
        kubectl('wait pvc/shared --for=condition=skein.dev/Copied --timeout=1s'),
      );
      await kubectl('cordon outside');
      await kubectl('delete pod shared-first');
      await untilPrints('the client starts at the copy', / btrfs /, () => client('grep " /part " /proc/mounts'));
      assert.match(await client('cat /part/log'), /^first\nclient\nfenced.*restarted$/s);
      assert.doesNotMatch(await guest.must('cat /proc/mounts'), /^127.* nfs4 /m);
    });
  });
}

function describeJournal(): void {
  describe('a volume with a journal', () => {
    const { peer, witness } = useOutsideAgents();
    const atPeer = `--server https://${OUTSIDE}:6443`;

    afterEach('delete the volume and remove the peers', async () => {
      try {
        await remove('journal');
      } finally {
        await witness.stop();
        await guest.run('skein peer remove witness --force; skein peer remove outside --force --allow-data-loss');
      }
    });

    it('has every acknowledged write at its copy after a power cut', async () => {
      await peer.join();
      await witness.join('--witness');
      await until('there are three peers', guest.succeeds('skein status | grep " 3 of 3 peers"'));
      await untilSucceeds('the other node takes no pods', () => kubectl('taint node outside pods:NoSchedule'));
      await apply('journal');
      await untilPrints('the pod has the mount', / fuse/, () => inPod('journal-0', 'grep " /data " /proc/mounts'));
      await kubectl('taint node outside pods-');
      await untilSucceeds(`the copy is in sync (see ${peer.logFile})`, () =>
        kubectl('wait pvc/journal --for=condition=skein.dev/InSync --timeout=1s'),
      );
      await inPod('journal-0', 'for row in 1 2 3; do echo $row >>/data/rows && sync /data/rows; done');
      await vm('power-cut');
      try {
        await untilPrints('the copy has the rows', /^1\n2\n3$/, () =>
          kubectl(`${atPeer} exec journal-0 -- cat /data/rows`),
        );
      } finally {
        await vm('boot');
        await untilPrints('the node is ready', /vm +Ready/, () => kubectl('get nodes'));
      }
    });
  });
}

describe('a virtual machine', function () {
  this.timeout(4 * SLOW.timeoutMs);

  afterEach(async function () {
    if (!this.currentTest?.isFailed()) return;
    const { stdout, stderr } = await guest.run(
      'skein get pods; skein get events | tail; journalctl -u skein -n 20 -o cat --no-pager',
    );
    dump(stdout + stderr);
  });

  itInstalls('and asks systemd for the time that the first start takes', async () => {
    await prepareGuest();
    // No first start on the emulated CPU meets this timeout.
    await guest.must(`mkdir -p ${DROP_INS} && cat >${DROP_INS}/short.conf`, '[Service]\nTimeoutStartSec=60\n');
    await install();
    assert.equal(await guest.must('systemctl show --value -p NRestarts skein'), '0');
    await guest.must(`rm -r ${DROP_INS} && systemctl daemon-reload`);
  });

  describe('with Docker Engine', () => {
    itRunsPods();
    itBuilds();

    it('serves an Ingress', serveIngress);

    it('mounts an NFS export', async () => {
      await guest.must('rm -f /var/tmp/export/written');
      await apply('nfs');
      assert.match(await reportOf('nfs'), / nfs4? /);
      assert.equal(await guest.must('cat /var/tmp/export/written'), 'over NFS');
      await remove('nfs');
    });

    itSurvivesRestarts();
  });

  describeWireGuard();
  describeSharedVolume();
  describeJournal();

  describe('that serves an Ingress', () => {
    it('is as it was after an uninstall', async () => {
      await serveIngress();
      await uninstall();
    });
  });

  describe('with containerd', () => {
    itInstalls('after the first installation is gone', async () => {
      await guest.must('wipefs --all /dev/vdb');
      await install('--runtime containerd --volume-device /dev/vdb');
      assert.match(await kubectl('get nodes -o wide'), /containerd:\/\//);
    });

    itRunsPods();
    itBuilds();
    itWritesToSlowDisks();

    it('runs a pod in a user namespace', async () => {
      await apply('users');
      assert.match(await reportOf('users'), /0 1879048192 +65536\nowner=0\nowner=0/);
      await remove('users');
    });

    it('is as it was after an uninstall', uninstall);
  });
});
