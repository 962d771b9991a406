import assert from 'node:assert/strict';
import {
  appendFile,
  mkdir,
  mkdtemp,
  readdir,
  readFile,
  realpath,
  rename,
  rm,
  utimes,
  writeFile,
} from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock } from '../../../../src/base/clock.js';
import { silentLogger } from '../../../../src/base/log.js';
import type { Pod } from '../../../../src/api/types/core-v1.js';
import { Pace } from '../../../../src/base/pace.js';
import { LogCopy } from '../../../../src/node/logs/log-copy.js';
import { LogFeed } from '../../../../src/node/logs/log-feed.js';
import { FollowedLogs, mergedLogs } from '../../../../src/node/logs/merged-logs.js';
import { PodLogs, removeKeptLogs, type PodLogsOptions } from '../../../../src/node/logs/pod-logs.js';
import type { Container, Runtime, RuntimeEvent } from '../../../../src/node/runtime/runtime.js';
import { ManualClock } from '../../../simulator/manual-clock.js';
import { eventually } from '../../../support/eventually.js';

const BEGIN = Date.parse('2026-01-01T00:00:00Z');

describe('logs for collectors', () => {
  let root: string;
  let containers: Container[];
  let tell: (event: RuntimeEvent) => void;
  let running: PodLogs[];
  let written: number;
  const feed = new LogFeed();

  beforeEach(async () => {
    root = await mkdtemp(join(tmpdir(), 'skein-logs-'));
    [containers, running, written] = [[], [], 0];
    await mkdir(join(root, 'engine'));
  });
  afterEach(async () => {
    await Promise.all(running.map((one) => one.stop()));
    await rm(root, { recursive: true });
  });

  const runtime = {
    list: () => Promise.resolve({ sandboxes: [], containers }),
    listPod: (uid: string) =>
      Promise.resolve({ sandboxes: [], containers: containers.filter(({ pod }) => pod.uid === uid) }),
    onEvent: (listener: (event: RuntimeEvent) => void) => {
      tell = listener;
      return () => undefined;
    },
    logFile: (id: string) =>
      id.startsWith('removed')
        ? Promise.reject(new Error(`No such container: ${id}`))
        : Promise.resolve(join(root, 'engine', id)),
  } as unknown as Runtime;

  const start = async (change: Partial<PodLogsOptions> = {}) => {
    const logs = new PodLogs(
      {
        runtime,
        clock: systemClock,
        log: silentLogger,
        feed,
        pod: (_namespace, name) => ({ metadata: { labels: { app: name[0] } } }) as Pod,
      },
      {
        nodeName: 'n1',
        folder: join(root, 'log'),
        limits: { maxBytes: 1e6, maxFiles: 3 },
        keepMs: 1e12,
        keepBytes: 1e9,
        ...change,
      },
    );
    running.push(logs);
    await logs.start();
    return logs;
  };
  const run = async (pod: string, attempt = 0): Promise<Container> => {
    const container = {
      id: `${pod}-${attempt}`,
      pod: { namespace: 'default', name: pod, uid: `uid-${pod}` },
      name: 'c',
      attempt,
      state: 'running',
    } as Container;
    await appendFile(join(root, 'engine', container.id), '');
    containers = [...containers, container];
    tell({ podUid: container.pod.uid });
    return container;
  };
  const timeOf = (line: number) => new Date(BEGIN + line * 1000).toISOString().replace('.000Z', '.12345Z');
  /** As Docker writes it. */
  const say = async (id: string, ...texts: string[]) => {
    const lines = texts.map((log) => `${JSON.stringify({ log, stream: 'stdout', time: timeOf(written++) })}\n`);
    await appendFile(join(root, 'engine', id), lines.join(''));
  };
  const kept = async (pod: string, attempt = 0) => {
    const folder = join(root, 'log/pods', `default_${pod}_uid-${pod}`, 'c');
    const names = (await readdir(folder).catch(() => [])).filter((name) => name.startsWith(`${attempt}.log`));
    const aside = names.filter((name) => name !== `${attempt}.log`).toSorted((a, b) => (a < b ? -1 : 1));
    const texts = await Promise.all(
      [...aside, `${attempt}.log`].map((name) => readFile(join(folder, name), 'utf8').catch(() => '')),
    );
    return texts.join('');
  };
  const until = (text: string, read: () => Promise<string>) =>
    eventually(`the log is ${JSON.stringify(text)}`, 5_000, async () => (await read()) === text, {
      pollMs: 20,
      failOnError: true,
    });

  it('start although a container is removed meanwhile', async () => {
    await (await start()).stop();
    await run('removed');
    await say((await run('web')).id, 'one\n');
    await start();
    await eventually('the other log is copied', 5_000, async () => (await kept('web')).endsWith('one\n'));
  });

  it('keeps them in CRI format, with a link by the name that collectors read', async () => {
    await start();
    await run('web');
    await say('web-0', 'one\n', 'a part', ' and the rest\n', 'ünïcode "quoted"\t\n');
    const expected = [
      `${timeOf(0)} stdout F one`,
      `${timeOf(1)} stdout P a part`,
      `${timeOf(2)} stdout F  and the rest`,
      `${timeOf(3)} stdout F ünïcode "quoted"\t`,
      '',
    ].join('\n');
    await until(expected, () => kept('web'));
    const link = join(root, 'log/containers/web_default_c-web-0.log');
    assert.equal(await realpath(link), await realpath(join(root, 'log/pods/default_web_uid-web/c/0.log')));
    await say('web-0', 'later\n');
    await until(`${expected}${timeOf(4)} stdout F later\n`, () => kept('web'));
  });

  it('loses and repeats nothing while the engine puts its files aside and the agent restarts', async () => {
    const first = await start();
    await run('web');
    const file = join(root, 'engine/web-0');
    const texts: string[] = [];
    const more = async (count: number) => {
      const added = Array.from({ length: count }, () => `line ${texts.length + 1}\n`).map((text, i) =>
        text.replace(/\d+/, String(texts.length + i + 1)),
      );
      texts.push(...added);
      await say('web-0', ...added);
    };
    const all = async () => (await kept('web')).replace(/^\S+ stdout F /gm, '');
    await more(500);
    await rename(file, `${file}.1`);
    await more(500);
    await until(texts.join(''), all);
    await first.stop();
    await more(10);
    await rename(`${file}.1`, `${file}.2`);
    await rename(file, `${file}.1`);
    await more(10);
    await start();
    await until(texts.join(''), all);
  });

  it('puts its own files aside by size and keeps so many', async () => {
    await start({ limits: { maxBytes: 200, maxFiles: 2 } });
    await run('web');
    for (let i = 0; i < 6; i++) {
      await say('web-0', `${'x'.repeat(250)}${i}\n`);
      await until(String(i), async () => /(\d)\n$/.exec(await kept('web'))?.[1] ?? '');
    }
    const names = await readdir(join(root, 'log/pods/default_web_uid-web/c'));
    assert.equal(names.length, 2);
    assert.ok(
      names.every((name) => /^0\.log(\.\d{8}-\d{6}\.\d+)?$/.test(name)),
      names.join(),
    );
  });

  it('keeps the last five runs of a container, and no links to others', async () => {
    await start();
    for (let attempt = 0; attempt < 7; attempt++) {
      await run('web', attempt);
      await say(`web-${attempt}`, `${attempt}\n`);
      await until('\n', async () => (await kept('web', attempt)).slice(-1));
    }
    const links = (await readdir(join(root, 'log/containers'))).toSorted((a, b) => (a < b ? -1 : 1));
    assert.deepEqual(
      links,
      [2, 3, 4, 5, 6].map((attempt) => `web_default_c-web-${attempt}.log`),
    );
    assert.equal((await readdir(join(root, 'log/pods/default_web_uid-web/c'))).length, 5);
  });

  it('keeps the logs of pods that are gone until there are too many, and never those of others', async () => {
    const logs = await start({ keepBytes: 300 });
    for (const pod of ['a1', 'a2', 'b1']) {
      await run(pod);
      await say(`${pod}-0`, `${'x'.repeat(60)}\n`);
      await until('\n', async () => (await kept(pod)).slice(-1));
    }
    const pods = join(root, 'log/pods');
    await mkdir(join(pods, 'default_other_uid'));
    await writeFile(join(pods, 'default_other_uid/.pod.json'), JSON.stringify({ node: 'n2', uid: 'uid' }));
    await utimes(join(pods, 'default_a1_uid-a1/c/0.log'), 1, 1);
    containers = containers.filter(({ pod }) => pod.name === 'b1');
    await logs.sweep();
    assert.deepEqual(
      (await readdir(pods)).toSorted((a, b) => (a < b ? -1 : 1)),
      ['default_a2_uid-a2', 'default_b1_uid-b1', 'default_other_uid'],
    );
    assert.equal((await readdir(join(root, 'log/containers'))).length, 2);
    await removeKeptLogs(join(root, 'log'), 'n1');
    assert.deepEqual(await readdir(pods), ['default_other_uid']);
    await removeKeptLogs(join(root, 'log'), 'n2');
    assert.deepEqual(await readdir(join(root, 'log')), []);
  });

  it('gives a short disk the logs of deleted pods, oldest first, and then rotated files', async () => {
    const logs = await start();
    for (const pod of ['a1', 'a2', 'b1']) {
      await run(pod);
      await say(`${pod}-0`, 'said\n');
      await until('\n', async () => (await kept(pod)).slice(-1));
    }
    const pods = join(root, 'log/pods');
    const live = join(pods, 'default_b1_uid-b1/c');
    for (const file of ['c/0.log', '.pod.json']) await utimes(join(pods, 'default_a2_uid-a2', file), 1, 1);
    await writeFile(join(live, '0.log.20260101-000000'), 'old');
    await writeFile(join(root, 'engine/b1-0.1'), 'old');
    containers = containers.filter(({ pod }) => pod.name === 'b1');
    const spares = logs.spares(root);
    await spares[0]?.remove(() => Promise.resolve(true));
    assert.deepEqual((await readdir(pods)).toSorted(), ['default_a1_uid-a1', 'default_b1_uid-b1']);
    for (const spare of spares) await spare.remove(() => Promise.resolve(false));
    assert.deepEqual(await readdir(pods), ['default_b1_uid-b1']);
    assert.deepEqual(await readdir(live), ['0.log']);
    assert.deepEqual((await readdir(join(root, 'engine'))).toSorted(), ['a1-0', 'a2-0', 'b1-0']);
  });

  it('reads a flood no faster than its pace, and stops at once', async () => {
    await say('flood', ...Array.from({ length: 10_000 }, () => `${'x'.repeat(100)}\n`));
    const clock = new ManualClock();
    const pace = new Pace(clock, 0);
    let bytes = 0;
    const copy = new LogCopy(clock, {
      from: join(root, 'engine/flood'),
      to: join(root, 'copy.log'),
      limits: { maxBytes: 1e9, maxFiles: 2 },
      charge: (read) => ((bytes += read), pace.charge(read, 60_000)),
    });
    const done = copy.run();
    await eventually('a block is read', 5_000, () => Promise.resolve(bytes > 0));
    copy.stop();
    await done;
    assert.ok(bytes <= 65_536, `${bytes} bytes were read`);
  });

  it('merges what all pods with the same labels said, by time', async () => {
    await start();
    await run('a1');
    await run('a2');
    await run('b1');
    for (const [id, text] of [
      ['a1-0', '1\n'],
      ['a2-0', '2\n'],
      ['b1-0', 'x\n'],
      ['a1-0', '3'],
      ['a1-0', '+\n'],
      ['a2-0', '4\n'],
    ] as const)
      await say(id, text);
    for (const pod of ['a1', 'a2']) await until('\n', async () => (await kept(pod)).slice(-1));
    const read = async (sinceMs: number) => {
      const lines: string[] = [];
      const selection = { namespace: 'default', labelSelector: 'app=a', container: '', sinceMs };
      for await (const { source, text } of await mergedLogs(join(root, 'log'), selection))
        lines.push(`${source} ${text}`);
      return lines;
    };
    await eventually('four lines', 5_000, async () => (await read(0)).length >= 4);
    assert.deepEqual(await read(0), ['default/a1/c 1', 'default/a2/c 2', 'default/a1/c 3+', 'default/a2/c 4']);
    assert.deepEqual(await read(BEGIN + 2_000), ['default/a1/c 3+', 'default/a2/c 4']);
    await say('a2-0', 'the last');
    await until('default/a2/c the last', async () => (await read(0)).at(-1) ?? '');
  });

  it('goes on with what is said, also to a reader that was too slow', async () => {
    await start();
    await run('a1');
    await say('a1-0', '0\n');
    await until(`${timeOf(0)} stdout F 0\n`, () => kept('a1'));
    const selection = { namespace: 'default', labelSelector: 'app=a', container: '', sinceMs: 0 };
    const gone = new AbortController();
    const followed = new FollowedLogs(feed, join(root, 'log'), selection, gone.signal);
    for await (const line of await mergedLogs(join(root, 'log'), selection)) followed.seen(line);
    const lines = followed.lines();
    const next = async () => ((await lines.next()).value as { text: string } | undefined)?.text;
    await run('b1');
    await run('a2');
    await say('b1-0', 'other\n');
    await say('a1-0', 'a part, ', 'whole\n');
    assert.equal(await next(), 'a part, whole');
    await say('a2-0', 'second\n');
    assert.equal(await next(), 'second');
    const many = Array.from({ length: 12_000 }, (_, i) => `line ${i}`);
    await say('a2-0', ...many.map((text) => `${text}\n`));
    await until('line 11999', async () => /line \d+(?=\n$)/.exec(await kept('a2'))?.[0] ?? '');
    for (const text of many) assert.equal(await next(), text);
    await say('a1-0', 'no line break');
    containers = containers.map((one) => (one.id === 'a1-0' ? { ...one, state: 'exited' } : one));
    tell({ podUid: 'uid-a1' });
    assert.equal(await next(), 'no line break');
    const end = next();
    gone.abort();
    assert.equal(await end, undefined);
  });
});
