/** A small machine that runs short of something. Its cgroups and its disk are its own: see `scripts/lab confine`. */
import { HOGS, type Resource } from '../../chaos/crowd/hogs.js';
import { hogObject } from '../../chaos/crowd/pods.js';
import { app, inTurn, lab, ROLLED_OUT, script, sees, type Act, type Suite } from './case.js';

/** The report of a shortage outlasts its cause by five minutes, and images are collected every five minutes. */
export const LONG_MS = 480_000;

/** Starts a pod that waits for {@link unleash}, because a machine under pressure admits no new one. */
const hog =
  (name: Resource): Act =>
  (site) =>
    site.shell(`kubectl apply -f - <<'END'\n${JSON.stringify(hogObject(name, HOGS[name], 'h1', site.folder))}\nEND
      kubectl wait pod/${name} --for condition=Ready --timeout 4m`);
const unleash = (name: Resource) => `echo ${name} >go`;

/** A cache that grows to the pod's limit, less 32 MiB, or to more than the machine has. */
const cache = (resources: object) =>
  app({
    ...script(`for n in $(seq $((LIMIT < 2048 ? LIMIT / 32 - 1 : 64))); do
      dd if=/dev/zero bs=31M count=1 | sleep 9999 & sleep 0.5; done; wait`),
    env: [{ name: 'LIMIT', valueFrom: { resourceFieldRef: { resource: 'limits.memory', divisor: '1Mi' } } }],
    resources,
  });

/** Leaves the host a fifth of a core, which it gets even while the other suites keep this machine busy. */
const SLOW_PROCESSOR = `while read -r group; do for file in "$group"/cpu.{max,cfs_quota_us}; do
  [ ! -f "$file" ] || echo 20000 >"$file"; done; done <"$(dirname "\${DOCKER_HOST#unix://}")/confined"`;
const busy = (resources: object) =>
  app({ ...script('while :; do :; done'), resources }, {}, { strategy: { type: 'Recreate' } });

const holding = (name: string, mebibytes: number, ...flags: string[]) =>
  `kubectl run ${name} --image busybox:skein ${flags.join(' ')} --overrides '{"spec": {"terminationGracePeriodSeconds": 1}}' -- \\
    sh -c 'dd if=/dev/zero bs=${mebibytes}M count=1 | (head -c 1; httpd -f)'
  kubectl wait pod/${name} --for condition=Ready
`;

const INODES = [/Pod default\/inodes used the most: \d+ inodes/, /repair the program that makes so many/] as const;
const PROCESSES = [/Pod default\/processes used the most: \d+ processes/, /Repair the program that leaks/] as const;
const MEMORY = [/Pod default\/app-.* memory/, /Set `resources.limits.memory`/] as const;

export const pressure: Suite = {
  hosts: 1,
  // With the default threshold, the pod would stop at its own limit on processes.
  env: { SKEIN_EVICTION_HARD: 'memory.available<300Mi,nodefs.inodesFree<50%,pid.available<25%' },
  prepare: lab('confine', 1),
  cases: [
    {
      when: 'a sleeping pod is wanted, and another has taken its memory',
      provoke: `${holding('wiki', 600, '--annotations skein.dev/sleep-after=1m')}
        kubectl wait pod/wiki --for 'jsonpath={.status.containerStatuses[0].state.waiting.reason}=Sleeping' --timeout 3m
        ${holding('shop', 600)}
        until kubectl exec shop -- wget -qO- 127.0.0.1/etc/passwd; do sleep 1; done
        kubectl annotate pod/wiki skein.dev/sleep-after-`,
      expect: {
        NodeWakeWaitsForMemory: [
          /Pod default\/wiki needs 6\d\d MiB .* Pod default\/shop holds/,
          /Stop or move one of these pods/,
        ],
        WorkloadProblem: [/cannot wake/, /Free memory on that node/],
      },
      fix: `kubectl delete pod shop
        kubectl wait pod/wiki --for 'jsonpath={.status.containerStatuses[0].state.running}'
        kubectl delete pod wiki`,
    },
    {
      when: 'a pod takes all memory',
      patienceMs: LONG_MS,
      provoke: cache({}),
      expect: { NodeMemoryPressure: MEMORY, NodeShortOfMemory: MEMORY },
      fix: cache({ limits: { memory: '128Mi' } }),
    },
    {
      when: 'pods take all inodes and processes',
      patienceMs: LONG_MS,
      provoke: inTurn(
        hog('inodes'),
        hog('processes'),
        unleash('inodes'),
        sees({ NodeDiskPressure: INODES }),
        unleash('processes'),
      ),
      expect: { NodeShortOfInodes: INODES, NodePIDPressure: PROCESSES, NodeShortOfProcesses: PROCESSES },
      fix: 'printed ps; kubectl delete pod inodes processes',
    },
    {
      when: 'a pod takes all CPU time',
      provoke: busy({}) + ROLLED_OUT + SLOW_PROCESSOR,
      expect: { NodeShortOfCPU: [/Pod default\/app-\S+ used most of the CPU/, /Set `resources.limits.cpu`/] },
      fix: busy({ limits: { cpu: '20m' } }) + ROLLED_OUT,
    },
  ],
};

const DISK = '"${SKEIN_DATA_DIR:?}/.."';
const fillTo = (percent: number) => `read -r used free < <(df -B1 --output=used,avail ${DISK} | tail -1)
  fallocate -l $(((used + free) * ${percent} / 100 - used)) ${DISK}/ballast`;
const download = (pause: number) =>
  app(script(`while :; do dd if=/dev/zero of=/tmp/file bs=1M count=4 conv=fsync 2>/dev/null; sleep ${pause}; done`));
const SPACE = [/something outside skein/, /Free space there/] as const;

export const disks: Suite = {
  hosts: 1,
  prepare: lab('confine', 1, '--throttle'),
  cases: [
    {
      when: 'a pod saturates a slow disk',
      provoke: inTurn(download(0) + ROLLED_OUT, lab('bandwidth', 1, 3)),
      expect: { NodeShortOfDiskBandwidth: [/Pod default\/app-\S+ read and wrote/, /Slow that pod down/] },
      fix: download(20) + ROLLED_OUT,
    },
    {
      when: 'a disk is nearly full',
      patienceMs: LONG_MS,
      provoke: inTurn(lab('bandwidth', 1, 0), `kubectl delete deployment app; ${fillTo(87)}`),
      expect: { DiskFilling: [/Deleting unused images did not free enough/, /Remove what is not needed.*dismiss/] },
      fix: `rm ${DISK}/ballast; printed kubectl`,
    },
    {
      when: 'a disk is full',
      patienceMs: LONG_MS,
      provoke: inTurn(
        fillTo(95),
        sees({ NodeDiskPressure: SPACE }),
        `head -c 500000 /dev/urandom | base64 >text
        for size in 16M 1M 4K; do while fallocate -l $size ${DISK}/ballast-$((++n)); do :; done; done
        for n in {1..40}; do kubectl create configmap "large-$n" --from-file text --request-timeout 5s || break; done`,
      ),
      expect: {
        NodeDiskPressure: SPACE,
        NodeShortOfDiskSpace: SPACE,
        NodeDiskUnusable: [/no room|ENOSPC/, /its free space/],
        StoreFull: [/has left the cluster/, /Free space in its data directory/],
      },
      fix: `rm ${DISK}/ballast*`,
    },
    {
      when: 'a snapshot program keeps holding the disk up',
      provoke: `touch snapshots; while [ -e snapshots ]; do
        fsfreeze --freeze ${DISK}; kubectl create configmap "late-$((++n))" &
        sleep 14; fsfreeze --unfreeze ${DISK}; sleep 30; done >/dev/null 2>&1 &`,
      expect: { NodeDiskSlow: [/took more than 10 s/, /Find what keeps the disk/] },
      fix: 'rm snapshots',
    },
  ],
};
