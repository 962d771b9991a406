/** The other end of `large-batch.ts`. What fails here ends the thread, with its error. */
import { on } from 'node:events';
import { parentPort, workerData, type MessagePort } from 'node:worker_threads';
import { ClassicLevel } from 'classic-level';
import type { ToBatchThread } from './large-batch.js';

async function write(level: ClassicLevel<string, Uint8Array>, port: MessagePort): Promise<void> {
  const batch = level.batch();
  port.postMessage('ready');
  for await (const [message] of on(port, 'message') as AsyncIterable<[ToBatchThread]>) {
    if ('sync' in message) return batch.write(message);
    let at = 0;
    for (const [index, key] of message.keys.entries()) {
      const length = message.lengths[index];
      if (length === undefined) batch.del(key);
      else batch.put(key, message.values.subarray(at, (at += length)));
    }
    port.postMessage('taken');
  }
}

if (!parentPort) throw new Error('a large batch is written by a thread of its own');
const level = new ClassicLevel<string, Uint8Array>(workerData as string, {
  keyEncoding: 'utf8',
  valueEncoding: 'view',
});
// Neither counts for a store that is open already: it is never opened a second time.
await level.open({ createIfMissing: false, errorIfExists: true, multithreading: true });
try {
  await write(level, parentPort);
} finally {
  await level.close();
}
parentPort.postMessage('written');
