/** Claims from manifests get points on a worker, and all kinds of workloads that use them are stopped for a rewind. */
import assert from 'node:assert/strict';
import { COPIES_LABEL } from '../../src/api/workers/nodes.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { run } from '../e2e/harness/command.js';
import { eachGoesOn } from '../e2e/harness/steps.js';
import { waiter } from '../support/eventually.js';

const until = waiter(120_000, { pollMs: 500 });

const pod = (command: string) =>
  `terminationGracePeriodSeconds: 0, nodeSelector: {kubernetes.io/hostname: h2}, containers: [{name: main, image: 'busybox:skein', command: [sh, -c, '${command}'], volumeMounts: [{name: data, mountPath: /data}]}]`;
const MANIFEST = `apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: careful, annotations: {volumes.skein.dev/points: 'scheduled=30,keep=5m'}}
provisioner: volumes.skein.dev
parameters: {copies: '1'}
volumeBindingMode: WaitForFirstConsumer
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template: {metadata: {labels: {app: db}}, spec: {${pod('sleep 9999')}}}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {storageClassName: careful, accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Mi}}}}]
  persistentVolumeClaimRetentionPolicy: {whenScaled: Delete}
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: report}
spec:
  schedule: '@yearly'
  jobTemplate: {spec: {template: {spec: {restartPolicy: Never, ${pod('true')}, volumes: [{name: data, persistentVolumeClaim: {claimName: data-db-0}}]}}}}
`;

describe('the points of a StatefulSet on a worker', function () {
  this.timeout(400_000);
  const cluster = useCluster(2, { agents: false });
  eachGoesOn();
  const kubectl = (...args: string[]) => cluster.kubectlMust(1, args);
  const inDb = (script: string) => until('db runs', () => kubectl('exec', 'db-0', '--', 'sh', '-c', `${script}; echo`));
  function skein(...words: string[]) {
    const { program, args, env } = cluster
      .agent(1)
      .skein(...words, '-n', 'default', '--kubeconfig', cluster.kubeconfig);
    return run(program, args, { env, timeoutMs: 300_000 });
  }
  const pointsOn = async (host: number) => {
    const pool = `${cluster.agent(host).dataDir}/volumes/btrfs`;
    return (
      (await cluster.lab.exec(host, ['btrfs', 'subvolume', 'list', pool])).stdout.match(/clone-point-\d+-\w+/g) ?? []
    );
  };

  before(async () => {
    await cluster.agent(1).start();
    await cluster.ready(1);
    await cluster.agent(2).start('--join', await cluster.agent(1).createToken('--worker'));
    await until('the worker has joined', () => kubectl('label', 'node', 'h2', `${COPIES_LABEL}=true`));
    await cluster.kubectlMust(1, ['apply', '-f', '-'], { input: MANIFEST });
  });

  it('are taken by the schedule of its class, and reach the copy on a peer', async () => {
    await inDb('echo first >/data/rows');
    await until('a scheduled point is on the peer', async () =>
      (await pointsOn(1)).some((name) => name.endsWith('scheduled')),
    );
    const { code, stderr } = await skein('volume', 'points', '--take');
    assert.deepEqual([code, stderr], [0, '']);
    assert.ok((await pointsOn(1)).some((name) => name.endsWith('manual')));
  });

  it('are rewound to, with the workloads as they were afterwards', async () => {
    const [, point = ''] = /(\S+) +\S+ +taken by hand/.exec((await skein('volume', 'points')).stdout) ?? [];
    const specs = () =>
      kubectl('get', 'statefulset/db', 'cronjob/report', 'pvc/data-db-0', '-o', 'jsonpath={.items[*].spec}');
    const before = await specs();
    await inDb('echo second >/data/rows');
    const { code, stderr } = await skein('rewind', '--to', point, '--yes');
    assert.deepEqual([code, stderr], [0, '']);
    assert.deepEqual([(await inDb('cat /data/rows')).trim(), await specs()], ['first', before]);
  });

  it('are not rewound to under a pod that could not be started again', async () => {
    const overrides = { spec: { volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data-db-0' } }] } };
    await kubectl(
      'run',
      'bare',
      '--image=busybox:skein',
      `--overrides=${JSON.stringify(overrides)}`,
      '--',
      'sleep',
      '9999',
    );
    assert.match(
      (await skein('rewind', '--undo', '--yes')).stderr,
      /the pod bare uses the data[^]*Nothing was changed/,
    );
  });
});
