/** A pod that writes a counter to two claims in turn, on real hosts whose cables and pools fail. */
import assert from 'node:assert/strict';
import type { Json } from '../e2e/harness/api.js';
import { useCluster } from '../e2e/harness/cluster.js';
import { must } from '../e2e/harness/command.js';
import { eventually } from '../support/eventually.js';
import { rot } from '../support/rot.js';

const NAMESPACE = '/api/v1/namespaces/default';
const CLAIMS = ['wal', 'data'];
/** At any instant the log has as many lines as the data, or one more. */
const SCRIPT = `touch /wal/n /data/n; echo "$(wc -l </wal/n) $(wc -l </data/n)"; cp /wal/n /data/n
[ -e /data/old ] || yes rots-here | head -c 65536 >/data/old
while echo >>/wal/n && echo >>/data/n; do usleep 5000; done`;

describe('the claims of one pod', function () {
  this.timeout(240_000);
  const cluster = useCluster(3);
  /** A host that has no fault. */
  let at = 1;
  const get = async (path: string) => (await cluster.api(at)).get(`${NAMESPACE}/${path}`);
  const condition = async (claim: string, type: string) =>
    (await get(`persistentvolumeclaims/${claim}-db-0`)).status.conditions?.find((one: Json) => one.type === type);
  const poolOf = (host: number) => `${cluster.agent(host).dataDir}/volumes/btrfs`;

  async function sh(host: number, script: string): Promise<string> {
    const { code, stdout, stderr } = await cluster.lab.exec(host, ['sh', '-ec', script]);
    assert.equal(code, 0, stderr);
    return stdout;
  }

  /** Resolves with the writer's host once both claims are copied. */
  async function copied(): Promise<number> {
    const { value } = await eventually('both claims are copied', 120_000, async () => {
      const { spec, status } = await get('pods/db-0');
      const told = await Promise.all(CLAIMS.map((claim) => condition(claim, 'skein.dev/Copied')));
      const isCopied = told.every((one) => one?.message.startsWith(`written on node ${spec.nodeName}, copied`));
      return isCopied && status.phase === 'Running' ? Number(spec.nodeName.slice(1)) : undefined;
    });
    at = (value % 3) + 1;
    return value;
  }

  async function continuesElsewhere(host: number): Promise<void> {
    const { value } = await eventually('the pod runs elsewhere', 180_000, async () => {
      const { spec, status } = await get('pods/db-0');
      if (spec.nodeName === `h${host}` || status.phase !== 'Running') return undefined;
      return (await cluster.kubectlMust(at, ['logs', 'db-0'])) || undefined;
    });
    const [wal = 0, data = 0] = value.trim().split(' ').map(Number);
    assert.ok(data > 0 && [0, 1].includes(wal - data), value);
  }

  before(async () => {
    const labels = { app: 'db' };
    const volumeMounts = CLAIMS.map((name) => ({ name, mountPath: `/${name}` }));
    const containers = [{ name: 'c', image: 'busybox:skein', command: ['sh', '-c', SCRIPT], volumeMounts }];
    const resources = { requests: { storage: '20Mi' } };
    const spec = { storageClassName: 'skein-async', accessModes: ['ReadWriteOnce'], resources };
    const api = await cluster.api(1);
    await api.call('POST', '/apis/apps/v1/namespaces/default/statefulsets', {
      metadata: { name: 'db' },
      spec: {
        selector: { matchLabels: labels },
        template: { metadata: { labels }, spec: { containers, terminationGracePeriodSeconds: 1 } },
        volumeClaimTemplates: CLAIMS.map((name) => ({ metadata: { name }, spec })),
      },
    });
    // The first copy is from before the pod's first write.
    await eventually('a copy has writes', 120_000, () =>
      Promise.any([1, 2, 3].map((host) => sh(host, `grep -c '' ${poolOf(host)}/copies/*.done/n`))),
    );
  });

  it('are frozen for their snapshots without failing a command', async () => {
    await copied();
    for (const endMs = performance.now() + 20_000; performance.now() < endMs;)
      await cluster.kubectlMust(at, ['exec', 'db-0', '--', 'true']);
  });

  it('have one instant in every copy', async () => {
    const host = await copied();
    const seen = new Map<string, number>();
    // Two listings agree only if no snapshots began to count in between.
    const newest = `cd ${poolOf(host)}/volumes; for v in pvc-*; do wc -l "$(ls -dv ../snapshots/$v@*[0-9] | tail -1)/n"; done`;
    const sample = async () => {
      const text = await sh(host, newest);
      const [one = 0, other = 0] = text.split('\n').map((line) => Number.parseInt(line, 10));
      if (text === (await sh(host, newest))) seen.set(text, Math.abs(one - other));
      return seen.size >= 14;
    };
    await eventually('many copies', 180_000, sample, { pollMs: 1_000 });
    assert.deepEqual(
      [...seen].filter(([, apart]) => apart > 1),
      [],
    );
  });

  it('have one instant in their archives', async () => {
    await copied();
    const agent = cluster.agent(at);
    const directory = `${agent.dataDir}/saved`;
    const { program, args, env } = agent.skein('volume', 'save', directory, '--data-dir', agent.dataDir);
    await must(program, args, { env, timeoutMs: 120_000 });
    const count = (claim: string) => sh(at, `tar -xOf ${directory}/default.${claim}-db-0.tar ./n | wc -l`).then(Number);
    const [wal = 0, data = 0] = await Promise.all(CLAIMS.map(count));
    assert.ok(data > 0 && [0, 1].includes(wal - data), `${wal} ${data}`);
  });

  it('continue from one instant when their machine is cut off, and say what is missing', async () => {
    const host = await copied();
    await cluster.lab.cut(host);
    try {
      await continuesElsewhere(host);
    } finally {
      await cluster.lab.heal(host);
    }
    const { value } = await eventually('the claim says so', 30_000, () => condition('wal', 'skein.dev/FailedOver'));
    assert.match(value.message, /without what node h\d wrote after \d{4}-/);
    await cluster.allReady();
  });

  async function leavesHungPool(meanwhile?: (host: number) => Promise<void>): Promise<void> {
    const host = await copied();
    // Anything but a mount point would freeze the disk of this machine.
    await sh(host, `mountpoint -q ${poolOf(host)}; fsfreeze --freeze ${poolOf(host)}`);
    try {
      await meanwhile?.(host);
      await continuesElsewhere(host);
    } finally {
      await sh(host, `fsfreeze --unfreeze ${poolOf(host)}`);
    }
  }

  it('leave a pool that hangs', () => leavesHungPool());

  it('leave a pool that hangs while their writers are fenced', () =>
    leavesHungPool(async (host) => {
      const { pid, dataDir } = cluster.agent(host);
      process.kill(pid, 'SIGSTOP');
      try {
        await eventually('the writers are fenced', 30_000, () => sh(host, `ls ${dataDir}/volumes/guard/*.lapsed`));
      } finally {
        process.kill(pid, 'SIGCONT');
      }
    }));

  it('are repaired from their copy when a byte rots at the writer', async () => {
    const host = await copied();
    const [pool, { spec }] = [poolOf(host), await get('persistentvolumeclaims/data-db-0')];
    const file = `${pool}/volumes/${spec.volumeName}/old`;
    await rot(`${cluster.agent(host).dataDir}/volumes/pool.img`, 'rots-here');
    await sh(host, `dd if=${file} iflag=nocache count=0; ! cat ${file} >/dev/null`);
    await continuesElsewhere(host);
    await cluster.kubectlMust(at, ['exec', 'db-0', '--', 'md5sum', '/data/old']);
    await eventually('a sound copy', 120_000, () => sh(host, `md5sum ${pool}/copies/${spec.volumeName}@*.done/old`));
  });
});
