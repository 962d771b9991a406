import assert from 'node:assert/strict';
import { appendFile, mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Stored } from '../../../src/api/object.js';
import { PROJECT_LABEL } from '../../../src/api/skein/compose-labels.js';
import { BUCKET_MS, KEPT_MS, reportOf } from '../../../src/api/skein/usage.js';
import type { Pod } from '../../../src/api/types/core-v1.js';
import { load, save } from '../../../src/features/usage/files.js';
import { History, MAX_SERIES_PER_NAMESPACE } from '../../../src/features/usage/history.js';
import { Meter } from '../../../src/features/usage/meter.js';
import { backendsIn, type RequestCounts } from '../../../src/node/ingress/request-counts.js';

const NOW_MS = Date.UTC(2027, 0, 31);
const NOW = NOW_MS / BUCKET_MS;
const WEB = 'shop/service/web';

describe('the history of usage', () => {
  it('adds counts, keeps peaks, and reuses a bucket after a week', () => {
    const history = new History();
    history.add(WEB, NOW, { cpu: 1, memory: 9, requests: 2 });
    history.add(WEB, NOW, { cpu: 2, memory: 5, requests: 3 });
    assert.deepEqual(history.rows('shop', 0).get(WEB), [[NOW, 3, 9, 0, 5, 0]]);
    const later = NOW + KEPT_MS / BUCKET_MS + 1;
    history.add(WEB, later, { cpu: 1 });
    assert.deepEqual(history.rows('', 0).get(WEB), [[later, 1, 0, 0, 0, 0]]);
    assert.equal(history.rows('sho', 0).size, 0);
  });

  it('lets a namespace with many names push out only its own', () => {
    const history = new History();
    history.add(WEB, NOW, { cpu: 1 });
    for (let at = 0; at < 1_000; at++) history.add(`many/service/s${at}`, NOW + at, { cpu: 1 });
    assert.deepEqual([history.rows('many', 0).size, history.rows('shop', 0).size], [MAX_SERIES_PER_NAMESPACE, 1]);
  });

  it('is read again after a torn write, and its old files are deleted', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'skein-usage-'));
    try {
      const [history, loaded] = [new History(), new History()];
      await save(directory, history, 0, NOW_MS);
      assert.deepEqual(await readdir(directory), []);
      for (const cpu of [1, 2]) {
        history.add(WEB, NOW, { cpu });
        await save(directory, history, NOW_MS, NOW_MS);
        await appendFile(join(directory, '2027-01-31.jsonl'), '\n[["shop/service/web",[[1');
      }
      await load(directory, loaded);
      assert.deepEqual(loaded.rows('', 0).get(WEB), [[NOW, 3, 0, 0, 0, 0]]);
      await save(directory, history, NOW_MS + KEPT_MS, NOW_MS + KEPT_MS + 86_400_000);
      assert.deepEqual(await readdir(directory), []);
    } finally {
      await rm(directory, { recursive: true });
    }
  });

  it('adds the replicas on several nodes, and leaves gaps empty', () => {
    const rows = [
      [NOW - 4, 450, 100, 7, 1, 0],
      [NOW - 3, 450, 50, 8, 2, 1],
    ];
    const { series, stepMs } = reportOf(
      [
        { key: WEB, rows },
        { key: WEB, rows },
      ],
      { sinceMs: NOW_MS - 4 * BUCKET_MS, nowMs: NOW_MS, steps: 3 },
    );
    const { cpu, memory, disk, requests, errors } = series[0]!;
    assert.deepEqual(
      [stepMs, cpu, memory[0], disk[0], requests[0], errors[0]],
      [2 * BUCKET_MS, [1, null, null], 200, 8, 6, 2],
    );
  });

  it('counts what is new since the last reading, also after the proxy was reloaded or silent', async () => {
    const pod = {
      metadata: { namespace: 'shop', name: 'web-0', labels: { [PROJECT_LABEL]: 'shop' } },
    } as unknown as Stored<Pod>;
    const csv = (count: number) =>
      `# pxname,stot,hrsp_5xx\nshop_web_80_abc,${count},0\ntls_shop_web_80_abc,9,\ninner_443,9,0\n`;
    let [cpu, proxy]: [number, RequestCounts | undefined] = [0, undefined];
    const meter = new Meter({
      clock: { nowMs: () => NOW_MS },
      runtime: { stats: () => Promise.resolve({ cpuNanoseconds: (cpu += 5e9), memoryBytes: 1 }) },
      pods: () => [{ pod, containers: [{ id: 'a', name: 'web', state: 'running', startedAtMs: 0 }] }],
      usedBytes: () => undefined,
      requests: () => (proxy ? Promise.resolve(proxy) : Promise.reject(new Error('busy'))),
    });
    const seen: unknown[] = [];
    for (const [process, count] of [
      ['1', 100],
      ['1', 103],
      ['', 0],
      ['1', 110],
      ['2', 200],
    ] as const) {
      proxy = process ? { process, backends: backendsIn(csv(count)) } : undefined;
      const found = await meter.read();
      seen.push([found.size, found.get(WEB)?.cpu, found.get(WEB)?.requests]);
    }
    assert.deepEqual(seen, [
      [1, 0, undefined],
      [1, 5, 3],
      [1, 5, undefined],
      [1, 5, 7],
      [1, 5, 200],
    ]);
  });
});
