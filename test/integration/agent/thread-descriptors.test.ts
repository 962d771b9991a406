import assert from 'node:assert/strict';
import { closeSync, fstatSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../../src/base/log.js';
import { runWatched } from '../../../src/cluster/quarantine/watchdog.js';
import { makeFifos } from '../../../src/node/runtime/containerd/fifos.js';

/** Lets a socket close a descriptor, as an exec on containerd does, and notes its number. */
const THREAD = `
import { openSync, writeFileSync } from 'node:fs';
import { Socket } from 'node:net';
import { parentPort, workerData } from 'node:worker_threads';
const { dataDir } = workerData.config;
const fd = openSync(dataDir + '/pipe', 'r+');
writeFileSync(dataDir + '/number', String(fd));
new Socket({ fd }).on('close', () => parentPort.postMessage({ type: 'ready' })).destroy();
parentPort.once('message', () => parentPort.postMessage({ type: 'ended' }));`;

describe("the end of the agent's thread", () => {
  let dataDir: string;
  before(() => (dataDir = mkdtempSync(join(tmpdir(), 'skein-thread-'))));
  after(() => rmSync(dataDir, { recursive: true }));

  it('does not close a descriptor whose number another thread has reused', async () => {
    await makeFifos([join(dataDir, 'pipe')]);
    const stop = new AbortController();
    const opened: number[] = [];
    const onReady = () => {
      const freed = Number(readFileSync(join(dataDir, 'number'), 'utf8'));
      while ((opened.at(-1) ?? 0) < freed) opened.push(openSync(dataDir, 'r'));
      stop.abort();
    };
    const entry = new URL(`data:text/javascript,${encodeURIComponent(THREAD)}`);
    await runWatched(entry, { dataDir, name: 'a' }, silentLogger, { signal: stop.signal, onReady });
    assert.ok(opened.length > 0 && opened.every((fd) => fstatSync(fd).isDirectory()));
    for (const fd of opened) closeSync(fd);
  });
});
