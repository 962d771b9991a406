/**
 * Counts what one write over HTTPS costs all threads of a single agent. Unlike times, these figures hardly depend on the
 * machine or its load. `npx tsx test/bench/write-costs.ts` prints them, with the functions that allocate most.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { json } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { ROOT } from '../e2e/harness/lab.js';
import { ADDRESS, localAgents, startTogether, type LocalAgent } from '../e2e/harness/local-agent.js';
import { MAIN } from '../e2e/harness/program.js';
import { credentials } from './hosts.js';
import { HttpsSender } from './https-sender.js';

const CONNECTIONS = 16;
const [WARM_UP, COUNTED] = [4_000, 800];
const [SMALL_BYTES, LARGE_BYTES] = [2_800, 22_800];

type Counts = Readonly<Record<string, number>>;
const sum = (counts: Counts) => Object.values(counts).reduce((a, b) => a + b, 0);

export interface WriteCosts {
  /** On the JavaScript heap, for a ConfigMap of 2.8 KB. */
  readonly bytes: number;
  /** How many more bytes that takes for each further byte of the object. Buffers are not on that heap. */
  readonly copies: number;
  readonly promises: number;
  readonly bytesByFunction: Counts;
}

async function startCounters({ dataDir, pid }: LocalAgent, what: string): Promise<Socket[]> {
  const names = (await readdir(dirname(dataDir))).filter((name) => name.startsWith(`${pid}-`));
  const sockets = names.map((name) => connect(join(dirname(dataDir), name)));
  for (const socket of sockets) socket.write(what);
  await Promise.all(sockets.map((socket) => once(socket, 'readable')));
  return sockets;
}

async function measure(agent: LocalAgent): Promise<WriteCosts> {
  const endpoint = { host: ADDRESS, port: agent.ports[0], tls: await credentials(agent.kubeconfig) };
  const senders = Array.from({ length: CONNECTIONS }, () => new HttpsSender(endpoint));
  let written = 0;
  const write = (count: number, bytes: number) => {
    const [end, data] = [written + count, { content: 'x'.repeat(bytes) }];
    const send = async (sender: HttpsSender) => {
      while (written < end) {
        const body = JSON.stringify({
          apiVersion: 'v1',
          kind: 'ConfigMap',
          metadata: { name: `w-${written++}` },
          data,
        });
        assert.equal(await sender.post('/api/v1/namespaces/default/configmaps', body), 201);
      }
    };
    return Promise.all(senders.map(send));
  };
  const count = async (what: 'bytes' | 'promises', bytes: number): Promise<Counts> => {
    const sockets = await startCounters(agent, what);
    await write(COUNTED, bytes);
    const counts: Record<string, number> = {};
    for (const socket of sockets) {
      for (const [name, total] of Object.entries((await json(socket.end())) as Counts))
        counts[name] = (counts[name] ?? 0) + total / COUNTED;
    }
    return counts;
  };
  try {
    await write(WARM_UP, SMALL_BYTES);
    const [small, large] = [await count('bytes', SMALL_BYTES), await count('bytes', LARGE_BYTES)];
    const copies = (sum(large) - sum(small)) / (LARGE_BYTES - SMALL_BYTES);
    return { bytes: sum(small), copies, promises: sum(await count('promises', SMALL_BYTES)), bytesByFunction: small };
  } finally {
    for (const sender of senders) sender.close();
  }
}

export async function writeCosts(): Promise<WriteCosts> {
  const folder = await mkdtemp(join(tmpdir(), 'skein-write-costs-'));
  const [agent] = (await localAgents(1, folder)) as [LocalAgent];
  const counter = join(ROOT, 'test/bench/write-counter.mjs');
  agent.launcher = ['env', `SKEIN_WRITE_COUNTER=${folder}`, `NODE_OPTIONS=--import ${counter}`];
  try {
    await startTogether(MAIN, [agent]);
    return await measure(agent);
  } finally {
    await agent.kill();
    await rm(folder, { recursive: true, force: true, maxRetries: 3 });
  }
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const { bytes, copies, promises, bytesByFunction } = await writeCosts();
  const largest = Object.entries(bytesByFunction).toSorted(([, a], [, b]) => b - a);
  for (const [name, size] of largest.slice(0, 120)) console.log(size.toFixed(0).padStart(6), name);
  console.log(
    `a write: ${bytes.toFixed(0)} bytes, ${copies.toFixed(1)} copies of the body, ${promises.toFixed(0)} promises`,
  );
}
