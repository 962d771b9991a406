// Loaded into an agent before its program (NODE_OPTIONS=--import …). Each thread counts what it allocates while a client
// is connected to its socket in SKEIN_WRITE_COUNTER. The client sends `bytes` or `promises`, waits for a line, and ends to get the result.
import { rmSync } from 'node:fs';
import { Session } from 'node:inspector/promises';
import { createServer } from 'node:net';
import { promiseHooks } from 'node:v8';
import { threadId } from 'node:worker_threads';

/** The bytes that each function allocated on the JavaScript heap, with those of the built-in functions that it called. */
async function countBytes() {
  const session = new Session();
  session.connect();
  const garbageToo = { includeObjectsCollectedByMajorGC: true, includeObjectsCollectedByMinorGC: true };
  await session.post('HeapProfiler.startSampling', { samplingInterval: 8192, ...garbageToo });
  return async () => {
    const { profile } = await session.post('HeapProfiler.stopSampling');
    session.disconnect();
    const counts = {};
    const add = ({ callFrame, selfSize, children }, callers) => {
      const names = [callFrame.functionName || 'anonymous', ...callers].slice(0, callFrame.url ? 2 : 3);
      const name = names.join(' < ');
      counts[name] = (counts[name] ?? 0) + selfSize;
      for (const child of children) add(child, names);
    };
    add(profile.head, []);
    return counts;
  };
}

/** With a hook installed, V8 also makes a promise for each `await`. */
function countPromises() {
  let promises = 0;
  const stop = promiseHooks.onInit(() => promises++);
  return () => {
    stop();
    return { promises };
  };
}

const directory = process.env.SKEIN_WRITE_COUNTER;
if (directory) {
  const path = `${directory}/${process.pid}-${threadId}`;
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    const count = async (what) => {
      const finish = String(what) === 'bytes' ? await countBytes() : countPromises();
      const answer = async () => socket.end(JSON.stringify(await finish()));
      socket.once('end', () => void answer());
      socket.write('\n');
    };
    socket.once('data', (what) => void count(what));
  });
  // The agent may replace its process with one that has other options.
  rmSync(path, { force: true });
  server.listen(path).unref();
}
