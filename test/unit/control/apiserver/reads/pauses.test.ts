/** The longest that a large answer holds the thread, with a reader that takes everything at once. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Writable } from 'node:stream';
import { KindRegistry } from '../../../../../src/api/schema/registry.js';
import { systemClock } from '../../../../../src/base/clock.js';
import type { ApiRequest, ApiResponse } from '../../../../../src/control/apiserver/http/messages.js';
import { sendList } from '../../../../../src/control/apiserver/http/object-response.js';
import { WatchBacklog } from '../../../../../src/control/apiserver/http/watch-backlog.js';
import { FORMATS } from '../../../../../src/control/apiserver/reads/formats.js';

const COUNT = 600;

/** Reading an object takes a millisecond on this clock, so that the result does not depend on the machine. */
function measuring() {
  let nowMs = 0;
  let turnMs = 0;
  let longestMs = 0;
  let bytes = 0;
  const turn = () => {
    longestMs = Math.max(longestMs, nowMs - turnMs);
    turnMs = nowMs;
    if (!sink.writableFinished) setImmediate(turn);
  };
  const sink = new Writable({ write: (chunk: Buffer, _, done) => ((bytes += chunk.length), done()) });
  const response = Object.assign(sink, { writeHead: () => sink, setHeader: () => sink }) as unknown as ApiResponse;
  const items = Array.from({ length: COUNT }, (_, index) => {
    const metadata = { name: `p${index}`, namespace: 'default', annotations: { text: 'x'.repeat(8_000) } };
    let readAtMs = -1;
    return {
      apiVersion: 'v1',
      kind: 'Pod',
      spec: { containers: [] },
      get metadata() {
        if (readAtMs !== nowMs) readAtMs = ++nowMs;
        return metadata;
      },
    };
  });
  setImmediate(turn);
  async function assertShortPauses(): Promise<void> {
    await once(sink, 'finish');
    turn();
    assert.ok(bytes > COUNT * 8_000 && nowMs >= COUNT, `${bytes} bytes in ${nowMs} ms`);
    assert.ok(longestMs <= COUNT / 8, `${longestMs} ms without a turn`);
  }
  return { response, items, assertShortPauses, clock: { ...systemClock, monotonicMs: () => nowMs } };
}

describe('a large answer', () => {
  for (const format of ['json', 'yaml', 'protobuf'] as const) {
    for (const as of ['object', 'partial', 'table'] as const) {
      if (format === 'protobuf' && as === 'table') continue;
      it(`leaves time for others as a list in ${format}, shown as ${as}`, async () => {
        const { response, items, clock, assertShortPauses } = measuring();
        const request = { method: 'GET', headers: {} } as ApiRequest;
        const call = {
          request,
          response,
          query: new URLSearchParams(),
          info: KindRegistry.load().find('', 'v1', 'pods')!,
        };
        await Promise.all([
          assertShortPauses(),
          sendList(call, { metadata: {}, items }, { format, as, metaVersion: 'v1' }, clock),
        ]);
      });
    }
    const { watch } = FORMATS[format];
    if (!watch) continue;
    it(`leaves time for others as the beginning of a watch in ${format}`, async () => {
      const { response, items, clock, assertShortPauses } = measuring();
      const backlog = new WatchBacklog(response, Infinity, clock);
      for (const item of items) backlog.add(() => watch.frame('ADDED', item), 0);
      backlog.send(() => response.end());
      await assertShortPauses();
    });
  }
});
