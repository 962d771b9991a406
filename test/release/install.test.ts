/**
 * The life of an installation on fresh Debian machines. `scripts/install-trial` runs this file, and its options decide which
 * suites there are. The suites share the machines. What a test depends on is done in hooks, so that `-g` can select any test.
 */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import type { Json } from '../e2e/harness/api.js';
import { must } from '../e2e/harness/command.js';
import { defaultKubectl } from '../e2e/harness/kubectl.js';
import { note } from '../e2e/harness/report.js';
import { archiveIn } from './install/release.js';
import { ARCHIVE, Machine, trial, useMachines, within } from './install/trial.js';

/** Nothing listens here, so any attempt to send an alert shows as a failure of the receiver. */
const ALERT_URL = 'http://127.0.0.1:9093/';
const IS_AGENT = 'process.argv[2] === "agent" && !process.argv.includes("--dry-run")';
const IS_WORKER = 'process.getBuiltinModule("fs").existsSync("/var/lib/skein/worker")';

const first = new Machine(1);
const otherPeers = Array.from({ length: trial.peers - 1 }, (_, index) => new Machine(index + 2));
const worker = trial.hasWorker ? new Machine(trial.peers + 1) : undefined;
const machines = [first, ...otherPeers, ...(worker ? [worker] : [])];
const podHost = worker ?? first;

const POD = {
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: 'life' },
  spec: {
    nodeName: podHost.name,
    tolerations: [{ operator: 'Exists' }],
    containers: [
      {
        name: 'c',
        image: 'busybox:1.36',
        imagePullPolicy: 'IfNotPresent',
        command: ['/bin/busybox', 'sh', '-c', 'while :; do /bin/busybox sleep 1; done'],
      },
    ],
  },
};

const get = async (what: string): Promise<Json> => JSON.parse(await first.must(`skein get ${what} -o json`));
const podRuns = async () => (await get('pod life')).status.phase === 'Running';
const container = () =>
  podHost.must(
    'docker ps -q --filter label=skein.dev/pod-name=life --filter label=skein.dev/container-name=c --no-trunc',
  );
const hasReadyNodes = (peer: Machine, count: number) => async () =>
  (await peer.must('skein get nodes')).match(/\bReady\b/g)?.length === count;

async function assertAllRun(build: string): Promise<void> {
  for (const machine of machines) {
    const current = await machine.must('readlink /opt/skein/current');
    assert.ok(current.includes(build), `${machine.name} runs ${current}, not ${build}`);
  }
}

async function assertFails(machine: Machine, script: string, reason: RegExp): Promise<void> {
  const { code, stdout, stderr } = await machine.run(script);
  assert.notEqual(code, 0, `${machine.name}: \`${script}\` succeeded:\n${stdout}`);
  assert.match(stderr, reason);
}

async function assertNoAlert(): Promise<void> {
  await within(60, 'a peer sends alerts', first.succeeds('! skein status | grep "has not begun to send alerts"'));
  const alerts = await first.must('skein alerts list');
  assert.match(alerts, /^trial +webhook +ok$/m);
  assert.match(alerts, /^No alert is firing/m);
  await first.must('skein alerts remove trial');
}

function describeRestarts(): void {
  describe('the service', () => {
    it('runs the pod after a restart', async () => {
      await first.must('systemctl restart skein');
      await within(60, 'the pod runs', podRuns);
    });

    it('runs the pod after a reboot', async () => {
      await first.powerOff();
      await first.powerOn();
      await within(60, 'the pod runs', podRuns);
    });
  });
}

function describeUpgrade(): void {
  describe('an upgrade', () => {
    let original: string;

    async function assertPodRanOn(): Promise<void> {
      await within(30, 'the pod runs', podRuns);
      assert.equal(await container(), original, 'the pod was restarted');
    }

    before('upgrade', async () => {
      const archive = await first.putBuild('nextbuild');
      original = await within(60, 'the pod has a container', container);
      await first.must(`echo ${ALERT_URL} | skein alerts add trial --type webhook`);
      await first.must(`skein upgrade ${archive}`);
    });

    it('reaches every machine', () => assertAllRun('nextbuild'));

    it('leaves the pod running', assertPodRanOn);

    it('rolls back a build that cannot start', async () => {
      const archive = await first.putBuild('badbuild', `if (${IS_AGENT}) process.exit(1);`);
      await assertFails(first, `skein upgrade ${archive}`, /rolled back/);
      await assertAllRun('nextbuild');
      await assertPodRanOn();
    });

    it('causes no alert', assertNoAlert);

    it('marks the node as in maintenance, and removes the mark', async () => {
      assert.match(await first.must('skein history node trial1'), /skein\.dev\/maintenance/);
      assert.doesNotMatch(await first.must('skein get nodes -o yaml'), /skein\.dev\/maintenance: upgrade/);
    });

    it('keeps the agent in the only control group in which it accepts the default reboot command', async () => {
      const groups = await first.must('cat "/proc/$(systemctl show --value -p MainPID skein)/cgroup"');
      assert.match(groups, /\/system\.slice\/skein\.service$/m);
    });
  });
}

function describeUpgradeFromOlderRelease(): void {
  describe('an upgrade from the previous release, while a pod writes to a replicated volume', () => {
    let original: string[][];

    const kubectl = (args: string, input?: string) =>
      first.must(`./kubectl --kubeconfig /var/lib/skein/admin.kubeconfig ${args}`, input);
    const writers = async (): Promise<Json[]> =>
      (await get('pods -l app=writer')).items.filter(
        (pod: Json) => pod.status.phase === 'Running' && !pod.metadata.deletionTimestamp,
      );
    const identity = async () =>
      (await writers()).map((pod) => [pod.metadata.uid, pod.status.containerStatuses[0].containerID]);
    const writerNode = async () => (await writers()).map((pod) => pod.spec.nodeName).join();

    /** Resolves with the last number, and rejects unless the file has every number up to it, once. */
    async function written(): Promise<number> {
      const lines = (await kubectl('exec deployment/writer -- /bin/busybox cat /data/numbers')).split('\n');
      for (const [index, line] of lines.entries()) assert.equal(line, String(index + 1));
      return lines.length;
    }

    const buildIn = async (archive: string) =>
      (await must('tar', ['-xzOf', archive, '--wildcards', '*/bundle/build'])).trim();

    async function assertWriterRanOn(): Promise<void> {
      const count = await within(60, 'the writer answers', written);
      await within(60, 'the writer goes on', async () => (await written()) > count);
      assert.deepEqual(await identity(), original);
    }

    before('start the writer and upgrade', async () => {
      await within(60, 'all nodes are ready', hasReadyNodes(first, machines.length));
      assert.ok(defaultKubectl, '--from needs kubectl on PATH');
      await first.put(defaultKubectl, 'kubectl');
      // This keeps the writer away from the other pod, which the drain would delete.
      await kubectl('cordon trial1');
      await kubectl('apply -f -', await readFile(new URL('install/replicated-writer.yaml', import.meta.url), 'utf8'));
      // That takes longer than the interval of the volume's replication.
      await within(180, 'the writer writes', async () => (await written()) > 50);
      await kubectl('uncordon trial1');
      original = await identity();
      await first.must(`echo ${ALERT_URL} | skein alerts add trial --type webhook`);
      await first.must(`skein upgrade ${await first.put(ARCHIVE)}`);
      await within(60, 'the writer runs after the upgrade', written);
    });

    after('delete the writer', () => kubectl('delete --timeout 120s deployment/writer pvc/numbers'));

    it('reaches every machine', async () => {
      await assertAllRun(await buildIn(ARCHIVE));
    });

    it('keeps the writer running, with its data', assertWriterRanOn);

    it('can go back, and forward again', async () => {
      await within(60, 'a deadline', first.succeeds('skein status | grep "you can go back until"'));
      const previous = archiveIn(trial.from ?? '');
      await first.must(`skein upgrade ${await first.put(previous)}`);
      await assertAllRun(await buildIn(previous));
      await first.must(`skein upgrade ${await first.put(ARCHIVE)}`);
      await assertWriterRanOn();
    });

    it('is finished on command, after which the previous release is refused', async () => {
      await first.must('skein upgrade --finish');
      assert.match(await first.must('skein status'), /^Level: +2$/m);
      await assertWriterRanOn();
      await assertFails(first, `skein upgrade ${await first.put(archiveIn(trial.from ?? ''))}`, /level 2/);
      await assertAllRun(await buildIn(ARCHIVE));
    });

    it('lets a drain move the writer to its replica with all data', async () => {
      const [count, node] = [await written(), await writerNode()];
      await kubectl(`drain --timeout 180s ${node}`);
      await within(
        180,
        'the writer goes on at the replica',
        async () => (await writerNode()) !== node && (await written()) > count,
      );
      await kubectl(`uncordon ${node}`);
    });

    it('causes no alert', assertNoAlert);
  });
}

function describeWorker(machine: Machine): void {
  const assertNoKeys = () => machine.must('test ! -e /var/lib/skein/pki');

  describe('a worker', () => {
    it("does not have the cluster's keys", assertNoKeys);

    it('starts its pod after a reboot with no peer in reach', async () => {
      await within(
        30,
        'the worker has saved its pod',
        machine.succeeds('grep -q life /var/lib/skein/worker/own.jsonl'),
      );
      for (const one of machines) {
        await one.must('sync');
        await one.powerOff();
      }
      await machine.powerOn();
      await within(60, 'the worker starts its pod', container);
      await first.powerOn();
      await within(60, 'the worker answers its peer', first.succeeds('skein logs life'));
      await within(60, 'the pod network works again', async () => {
        assert.doesNotMatch(await first.must('skein status'), /unreachable/);
        return true;
      });
      await first.must('skein status');
    });

    describe('keeps its pod running while it', () => {
      let original: string;
      const assertPodRanOn = async () => assert.equal(await container(), original, 'the pod was restarted');

      before(async () => {
        original = await container();
        assert.ok(original, 'the pod has no container');
      });

      it('is upgraded', async () => {
        await first.must(`skein upgrade ${await first.putBuild('nextbuild')}`);
        await assertAllRun('nextbuild');
        await assertPodRanOn();
      });

      it('rolls back a build that cannot start', async () => {
        const archive = await first.putBuild('badbuild', `if (${IS_AGENT} && ${IS_WORKER}) process.exit(1);`);
        await assertFails(first, `skein upgrade ${archive}`, /trial2 rolled back/);
        await assertPodRanOn();
      });

      it('is promoted and demoted', async () => {
        await first.must('skein peer promote trial2');
        await machine.must('test -e /var/lib/skein/pki && skein get nodes');
        await first.must('skein peer demote trial2');
        await assertNoKeys();
        await assertPodRanOn();
      });
    });
  });
}

function describeUninstall(): void {
  describe('uninstalling', () => {
    let output: string;

    before('uninstall', async () => {
      // The worker leaves first, while its peer still runs.
      if (worker) {
        await worker.uninstall();
        await worker.assertState(worker.freshState);
        await assertFails(first, 'skein get node trial2', /not found/);
      }
      output = await first.uninstall();
    });

    it('leaves the machine as it was', () => first.assertState(first.freshState));

    it('tells the other peers', async () => {
      assert.doesNotMatch(output, /could not be told/);
      for (const peer of otherPeers) {
        await within(30, `${peer.name} knows that it has left`, hasReadyNodes(peer, otherPeers.length));
        await assertFails(peer, 'skein get node trial1', /not found/);
      }
    });

    const [second] = otherPeers;
    if (second && trial.by === 'archive' && !trial.from)
      it('lets the machine return as a witness without an engine, be upgraded, and leave again', async () => {
        await first.must('cat >token', await second.must('skein token create'));
        await first.must('systemctl stop docker.socket docker containerd');
        await first.must('skein/bin/skein install --witness --join @token');
        await within(30, 'the witness is registered', second.succeeds('skein peer list | grep "trial1 (witness)"'));
        await second.must(`skein upgrade ${await second.putBuild('witnessbuild')}`);
        await assertAllRun('witnessbuild');
        await first.must('skein uninstall --yes');
      });
  });
}

describe(`an installation by ${trial.by} on Debian ${trial.debian}`, function () {
  this.timeout(3_600_000);
  useMachines(machines);

  before('install, join and run a pod', async () => {
    note(await first.must('echo "Linux $(uname -r), $(systemctl --version | head -n 1), $(dockerd --version)"'));
    await first.install();
    for (const [index, machine] of machines.slice(1).entries()) {
      await machine.must('cat >token', await first.must(`skein token create ${machine === worker ? '--worker' : ''}`));
      const output = await machine.install('--join @token');
      if (machine === worker) assert.match(output, /is a worker of the cluster/);
      await within(30, `${index + 2} nodes are ready`, hasReadyNodes(first, index + 2));
    }
    await first.must('skein kubectl apply -f -', JSON.stringify(POD));
    await within(60, 'the pod runs', podRuns);
  });

  if (worker) describeWorker(worker);
  else if (trial.from) describeUpgradeFromOlderRelease();
  else {
    describeRestarts();
    describeUpgrade();
  }
  describeUninstall();
});
