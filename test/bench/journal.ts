/**
 * What a journal costs, beside a plain directory of the same disk and beside rounds every 5 s. The real daemon, receiver and
 * rounds run without agents. The writer and the copy each have an ext4 with a journal in a file, and share the CPUs.
 */
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { appendFile, chmod, mkdir, rm, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { MIB, Pair, run, VOLUME, type Side } from '../contract/volumes/journal-pair.js';
import { LocalPostgres } from '../database/local-postgres.js';
import { must } from '../e2e/harness/command.js';
import { ROOT } from '../e2e/harness/lab.js';
import { median, round, type Bench, type Context, type Figure } from './bench.js';

const KINDS = ['plain', 'rounds', 'safe', 'fast'] as const;
type Kind = (typeof KINDS)[number];

const BUNDLE = join(ROOT, 'dist/release/bundle');
const SIZES = { diskBytes: 3_000 * MIB, poolBytes: 1_500 * MIB, volumeBytes: 800 * MIB };
const ROUND_MS = 5_000;
const LOGGED_ROUND_MS = 300_000;
const FILES = 2_000;
const NAMES = { rounds: 'rounds every 5 s', safe: 'a safe journal', fast: 'a fast journal' };

async function open(context: Context, flushMs: number): Promise<Pair> {
  const throttle = '. "$0"; die() { exit 1; }; throttle_image "$1" "$1" && limit_image "$1" 0 "$2"';
  const pair = await Pair.open(SIZES, (image) => {
    // Blocks that are written for the first time cost this machine's own file system a commit.
    run('dd', 'if=/dev/zero', `of=${image}`, 'bs=4M', `count=${SIZES.diskBytes / MIB / 4}`, 'oflag=direct');
    if (flushMs > 0) run('bash', '-c', throttle, join(ROOT, 'scripts/lab.d/throttle.sh'), image, String(flushMs));
  });
  context.defer(() => pair.close());
  await chmod(pair.directory, 0o755);
  pair.writer.bundle = BUNDLE;
  return pair;
}

/** Gives `use` the directory of that kind, with the volume's files. Rounds run meanwhile. */
async function within<T>(pair: Pair, kind: Kind, use: (directory: string) => Promise<T>): Promise<T> {
  const { writer, copy } = pair;
  if (kind === 'plain') return use(join(writer.root, 'plain'));
  await pair.round();
  if (kind !== 'rounds') {
    await writer.serve();
    await copy.startReceiver(join(BUNDLE, 'volumes/journal/receiver/main.js'));
    await pair.attach(kind);
  }
  const ending = new AbortController();
  const rounds = (async () => {
    const intervalMs = kind === 'rounds' ? ROUND_MS : LOGGED_ROUND_MS;
    for (let dueMs = performance.now() + intervalMs / 2; ; dueMs += intervalMs) {
      const { signal } = ending;
      if (!(await sleep(Math.max(0, dueMs - performance.now()), true, { signal }).catch(() => false))) return;
      await pair.round();
      if (kind !== 'rounds') await pair.trim();
    }
  })();
  try {
    return await use(kind === 'rounds' ? writer.subvolume : writer.mount);
  } finally {
    ending.abort();
    await rounds;
    await writer.daemons.stop(VOLUME);
    await writer.daemons.unmount(VOLUME);
    await copy.logs.drop(VOLUME);
    for (const pid of await copy.pids()) process.kill(pid, 'SIGKILL');
  }
}

const privateMebibytes = (pid: number | undefined) =>
  Number(/^Anonymous: +(\d+)/m.exec(readFileSync(`/proc/${pid}/smaps_rollup`, 'utf8'))?.[1]) / 1024;

async function measureDisk(context: Context, flushMs: number): Promise<Figure[]> {
  const pair = await open(context, flushMs);
  const [sockets, seed, archive] = ['sockets', 'seed', 'small.tar'].map((name) => join(pair.directory, name)) as [
    string,
    string,
    string,
  ];
  run('install', '-d', '-m', '777', sockets);
  const postgres = new LocalPostgres(sockets);
  await postgres.create(seed);
  await postgres.start(seed);
  await postgres.must('pgbench', ...postgres.flags, '-iq', '-s', '4');
  await postgres.stop(seed);
  await mkdir(join(pair.writer.root, 'plain'));
  for (const place of [join(pair.writer.root, 'plain'), pair.writer.subvolume])
    run('cp', '-a', seed, join(place, 'db'));
  for (let file = 0; file < FILES; file++) {
    await mkdir(join(pair.directory, `small/${file % 20}`), { recursive: true });
    await writeFile(join(pair.directory, `small/${file % 20}/${file}`), randomBytes(4096));
  }
  run('tar', '-C', pair.directory, '-cf', archive, 'small');
  const none = () => ({ plain: [], rounds: [], safe: [], fast: [] }) as Record<Kind, number[]>;
  const [rates, files, memory] = [none(), none(), [] as number[]];
  for (let turn = 1; turn <= context.rounds; turn++) {
    for (const kind of KINDS)
      await within(pair, kind, async (directory) => {
        if (kind === 'fast') memory.push(round(privateMebibytes(pair.writer.daemons.statusOf(VOLUME)?.pid), 1));
        await postgres.start(join(directory, 'db'));
        const seconds = String(Math.ceil((1_000 * context.seconds) / ROUND_MS) * (ROUND_MS / 1_000));
        await postgres.must('pgbench', ...postgres.flags, '-n', '-c', '4', '-t', '100');
        const report = await postgres.must('pgbench', ...postgres.flags, '-n', '-c', '4', '-T', seconds);
        rates[kind].push(Number(/^tps = (\d+)/m.exec(report)?.[1]));
        await postgres.stop(join(directory, 'db'));
        await must('sync', ['-f', pair.writer.subvolume, pair.writer.root]);
        const sinceMs = performance.now();
        // In a journal, an fsync of any file flushes the whole log. The safe one leaves other files to btrfs.
        const others = kind === 'safe' ? pair.writer.subvolume : directory;
        await must('sh', ['-c', 'tar -C "$0" -xf "$1" && sync -f "$2" && sync "$0"', directory, archive, others], {
          timeoutMs: 300_000,
        });
        files[kind].push(round((1_000 * FILES) / (performance.now() - sinceMs)));
        await rm(join(directory, 'small'), { recursive: true });
      });
    context.log(`flush ${flushMs} ms, round ${turn}: ${JSON.stringify({ rates, files })}`);
  }
  const disk = flushMs === 0 ? 'fast disk' : `${flushMs} ms a flush`;
  const rows = (what: string, values: Record<Kind, number[]>, atLeast: number | undefined): Figure[] =>
    (['rounds', 'safe', 'fast'] as const).map((kind) => ({
      what: `${what}, ${disk}, ${NAMES[kind]}`,
      unit: '/s',
      better: 'higher',
      skein: median(values[kind]),
      samples: values[kind],
      peer: { name: 'plain directory', value: median(values.plain), samples: values.plain },
      ...(kind === 'fast' && atLeast && { goal: { text: `≥ ${atLeast} × plain`, atLeast, of: 'ratio' } }),
    }));
  const goal = { text: '≤ 5 MiB', atMost: 5, of: 'value' } as const;
  const daemon: Figure = {
    what: 'private memory of a daemon',
    unit: 'MiB',
    better: 'lower',
    skein: median(memory),
    goal,
  };
  return [
    ...rows('pgbench', rates, flushMs === 0 ? 0.6 : 0.8),
    ...(flushMs === 0 ? [...rows('small files', files, 0.3), daemon] : []),
  ];
}

export const journal: Bench = {
  name: 'journal',
  about: 'pgbench and small files with a journal and with rounds, beside a plain directory',
  hosts: true,
  limitSeconds: 1_800,
  run: async (context) => [...(await measureDisk(context, 0)), ...(await measureDisk(context, 10))],
};

function writtenBytes({ root }: Side): number {
  const device = basename(run('findmnt', '-no', 'SOURCE', root));
  return 512 * Number(readFileSync(`/sys/block/${device}/stat`, 'utf8').trim().split(/ +/)[6]);
}

/** It counts for one interval between the rounds of a journal. */
async function wear(context: Context, kind: Kind, isSynced: boolean): Promise<Figure[]> {
  const pair = await open(context, 0);
  const bytes = await within(pair, kind, async (directory) => {
    const sides = [pair.writer, pair.copy];
    const flush = () => must('sync', ['-f', ...sides.flatMap(({ pool, root }) => [pool.mount, root])]);
    await flush();
    const before = sides.map(writtenBytes);
    for (let spentMs = 0; spentMs < LOGGED_ROUND_MS; spentMs += ROUND_MS)
      await Promise.all([appendFile(join(directory, 'rows'), randomBytes(100), { flush: isSynced }), sleep(ROUND_MS)]);
    return sides.map((side, at) => writtenBytes(side) - (before[at] ?? 0));
  });
  return ['writer', 'copy'].map((side, at) => ({
    what: `100 bytes every 5 s ${isSynced ? 'with' : 'without'} fsync, ${NAMES[kind as 'fast']}, at the ${side}`,
    unit: 'GB a day',
    better: 'lower',
    skein: round(((bytes[at] ?? NaN) * 86_400_000) / LOGGED_ROUND_MS / 1e9, 2),
    ...(kind === 'fast' && { goal: { text: '≤ 1 GB', atMost: 1, of: 'value' } }),
  }));
}

export const journalWear: Bench = {
  name: 'journal-wear',
  about: 'disk writes of a volume that changes a little, with a journal and with rounds',
  hosts: true,
  limitSeconds: 900,
  run: async (context) =>
    (
      await Promise.all([wear(context, 'rounds', true), wear(context, 'fast', true), wear(context, 'fast', false)])
    ).flat(),
};
