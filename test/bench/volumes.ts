/**
 * Writing to volumes from a pod while copies are sent, beside a plain directory of the same disk: throughput, and how long a sync takes, as databases do
 * it. Syncs are timed one by one in this process, on the files as the container sees them, for starting a program takes longer than a sync.
 *
 * Twice: with data directories on what this machine has, where volumes are in a file, and with data directories on a btrfs.
 */
import { closeSync, fdatasyncSync, fsyncSync, openSync, unlinkSync, writeSync } from 'node:fs';
import type { Cluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { eventually } from '../support/eventually.js';
import { median, round, type Bench, type Context, type Figure } from './bench.js';
import { HOSTS, openCluster, settle } from './hosts.js';

const PODS = '/api/v1/namespaces/default/pods';
const CLAIMS = '/api/v1/namespaces/default/persistentvolumeclaims';
const CLASSES = '/apis/storage.k8s.io/v1/storageclasses';
const MEGABYTES = 256;
/** A copy is sent once in this time. */
const SYNCING_MS = 5_000;
/** The metric of the lag is so old at most. */
const LAG_AGE_MS = 500;
const BLOCK = 4_096;
/** As large as a piece of PostgreSQL's write-ahead log. */
const LOG_BYTES = 16 * 2 ** 20;

/** Names of claims, and `plain`: an emptyDir. */
type Place = 'volume' | 'busy' | 'plain';
const CLASS_OF: Readonly<Record<string, string>> = { volume: 'skein-async', busy: 'busy' };

const pod = (places: readonly Place[]) => ({
  metadata: { name: 'writer' },
  spec: {
    terminationGracePeriodSeconds: 0,
    containers: [
      {
        name: 'main',
        image: 'busybox:skein',
        command: ['sleep', '86400'],
        volumeMounts: places.map((name) => ({ name, mountPath: `/${name}` })),
      },
    ],
    volumes: places.map((name) => ({
      name,
      ...(name === 'plain' ? { emptyDir: {} } : { persistentVolumeClaim: { claimName: name } }),
    })),
  },
});
const claim = (name: string) => ({
  metadata: { name },
  spec: {
    storageClassName: CLASS_OF[name],
    accessModes: ['ReadWriteOnce'],
    resources: { requests: { storage: '2Gi' } },
  },
});
const busyClass = {
  metadata: { name: 'busy' },
  provisioner: 'volumes.skein.dev',
  parameters: { directory: 'true' },
  volumeBindingMode: 'WaitForFirstConsumer',
};

/** Single writes of 4 KiB, each with its sync, for {@link SYNCING_MS}: the mean time of one in milliseconds, with what a copy costs meanwhile. */
function timeSyncs(file: string, isAppended: boolean): number {
  const handle = openSync(file, 'w');
  try {
    if (!isAppended) writeSync(handle, Buffer.alloc(LOG_BYTES, 1));
    fsyncSync(handle);
    const block = Buffer.alloc(BLOCK, 2);
    const beganMs = performance.now();
    let count = 0;
    while (performance.now() - beganMs < SYNCING_MS) {
      const at = count * BLOCK;
      writeSync(handle, block, 0, BLOCK, isAppended ? at : at % LOG_BYTES);
      fdatasyncSync(handle);
      count++;
    }
    return (performance.now() - beganMs) / count;
  } finally {
    closeSync(handle);
    unlinkSync(file);
  }
}

const KINDS = ['speed', 'overwritten', 'appended'] as const;
type Measured = Readonly<Record<(typeof KINDS)[number], Readonly<Record<Place, number[]>>>>;

async function measure(context: Context, cluster: Cluster, places: readonly Place[]): Promise<Measured> {
  const api = await cluster.api(1);
  if (places.includes('busy')) await api.call('POST', CLASSES, busyClass);
  for (const name of places) if (name !== 'plain') await api.call('POST', CLAIMS, claim(name));
  await api.call('POST', PODS, pod(places));
  const { value: running } = await eventually('the pod has its volumes', 120_000, async () => {
    const { spec, status } = await api.get(`${PODS}/writer`);
    const id = status.containerStatuses?.[0]?.state?.running && status.containerStatuses[0].containerID;
    return id && { host: Number(spec.nodeName.slice(1)), container: String(id).replace('docker://', '') };
  });
  const { host, container } = running as { host: number; container: string };
  const { stdout } = await cluster.lab.exec(host, ['docker', 'inspect', '--format', '{{.State.Pid}}', container]);
  const root = `/proc/${stdout.trim()}/root`;
  await settle(8_000);
  const speed = async (place: Place): Promise<number> => {
    const command = `dd if=/dev/zero of=/${place}/large bs=1M count=${MEGABYTES} conv=fsync 2>/dev/null`;
    const write = () => cluster.lab.exec(host, ['docker', 'exec', container, 'sh', '-c', command]);
    // Not counted: in a virtual machine, memory that is used for the first time costs more than the disk does.
    await write();
    const beganMs = performance.now();
    await write();
    return MEGABYTES / ((performance.now() - beganMs) / 1000);
  };
  // All hosts have one disk: the copy of what one measurement wrote must not be part of the next.
  const copied = async () => {
    const writtenMs = performance.now();
    await eventually('all is copied', 60_000, async () => {
      await settle(1_000);
      const askedMs = performance.now();
      const metrics = await cluster.kubectlMust(1, ['get', '--raw', `/api/v1/nodes/h${host}/proxy/metrics`]);
      const lagMs = 1_000 * Number(/^skein_volume_copy_lag_seconds\S* (\S+)/m.exec(metrics)?.[1]);
      return askedMs - lagMs - LAG_AGE_MS > writtenMs;
    });
  };
  const none = () => ({ volume: [], busy: [], plain: [] });
  const measured: Measured = { speed: none(), overwritten: none(), appended: none() };
  // In turns: what else the machine does hits all.
  for (let turn = 1; turn <= context.rounds; turn++) {
    for (const kind of KINDS) {
      for (const place of places) {
        const log = `${root}/${place}/log`;
        measured[kind][place].push(kind === 'speed' ? await speed(place) : timeSyncs(log, kind === 'appended'));
        if (place === 'volume') await copied();
      }
    }
    const last = (kind: keyof Measured) => places.map((place) => measured[kind][place].at(-1)?.toFixed(2)).join(' / ');
    context.log(`round ${turn}: ${last('speed')} MiB/s; ${last('overwritten')} and ${last('appended')} ms a sync`);
  }
  return measured;
}

/** Each data directory on a btrfs of its own; a file stands for the disk. It goes with the lab. */
async function useBtrfs({ lab }: Cluster): Promise<void> {
  for (const host of HOSTS) {
    const directory = lab.dataDir(host);
    const disk = `${directory}.disk`;
    await must('mkdir', ['-p', directory]);
    await must('truncate', ['--size', '8G', disk]);
    await must('mkfs.btrfs', ['--quiet', disk]);
    const device = (await must('losetup', ['--find', '--show', '--direct-io=on', disk])).trim();
    await must('mount', ['-o', 'noatime', device, directory]);
    // It stays for as long as it is mounted.
    await must('losetup', ['--detach', device]);
  }
}

const TEXTS = {
  speed: { what: `${MEGABYTES} MiB written and synced`, unit: 'MiB/s', better: 'higher' },
  overwritten: { what: '4 KiB of a log overwritten and synced', unit: 'ms', better: 'lower' },
  appended: { what: '4 KiB appended and synced', unit: 'ms', better: 'lower' },
} as const;
const AS_FAST = { text: '≥ 0.9 × plain', atLeast: 0.9, of: 'ratio' } as const;
const AS_SOON = { text: '≤ 1.1 × plain', atMost: 1.1, of: 'ratio' } as const;

function figures(measured: Measured, place: Place, where: string, note: string): Figure[] {
  const samples = (kind: keyof Measured, one: Place) => measured[kind][one].map((value) => round(value, 3));
  return KINDS.map((kind) => ({
    ...TEXTS[kind],
    what: `${TEXTS[kind].what}, ${where}`,
    skein: median(measured[kind][place]),
    samples: samples(kind, place),
    peer: { name: 'plain directory', value: median(measured[kind].plain), samples: samples(kind, 'plain') },
    goal: kind === 'speed' ? AS_FAST : AS_SOON,
    note,
  }));
}

async function run(context: Context): Promise<Figure[]> {
  const cluster = await openCluster(context);
  const inFile = await measure(context, cluster, ['volume', 'busy', 'plain']);
  await cluster.close();
  context.log('data directories on btrfs');
  const onBtrfs = await measure(context, await openCluster(context, useBtrfs), ['volume', 'plain']);
  const copied = 'skein-async with one copy, sent every 5 s';
  const same = 'an emptyDir on the same disk';
  return [
    ...figures(onBtrfs, 'volume', 'data directory on btrfs', `${copied}; ${same}`),
    ...figures(inFile, 'volume', 'in the file on ext4', `${copied}; ${same}, without btrfs`),
    ...figures(inFile, 'busy', 'in a volume that is a directory', `the parameter directory: 'true'; ${same}`),
  ];
}

export const volumes: Bench = {
  name: 'volumes',
  about: 'writing and syncing in volumes while copies are sent, beside a plain directory',
  hosts: true,
  limitSeconds: 900,
  run,
};
