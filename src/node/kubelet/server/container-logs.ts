/** `/containerLogs`: the log of the running, or the previous, instance of a container. */
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import type { Clock } from '../../../base/clock.js';
import { Pace } from '../../../base/pace.js';
import type { Pod } from '../../../api/types/core-v1.js';
import { LINE_OVERHEAD, OUTPUT_BURST, outputRate } from '../../runtime/output-rate.js';
import type { Runtime } from '../../runtime/runtime.js';
import { chooseLog } from '../log-choice.js';

/** Answers 400 in the kubelet's words where there is no such log. Ends when the client does. */
export async function sendLogs(
  { pod }: { readonly pod: Pod },
  name: string,
  query: URLSearchParams,
  response: ServerResponse,
  { runtime, clock }: { readonly runtime: Runtime; readonly clock: Clock },
): Promise<void> {
  const chosen = chooseLog(pod, name, query.get('previous') === 'true');
  if (!chosen.ok) {
    response.writeHead(400, { 'Content-Type': 'text/plain' }).end(chosen.reason);
    return;
  }
  const abort = new AbortController();
  response.on('close', () => abort.abort(new Error('the client is gone')));
  response.writeHead(200, { 'Content-Type': 'text/plain' });
  response.flushHeaders();
  let left = numberOf(query, 'limitBytes') ?? Infinity;
  const follow = query.get('follow') === 'true';
  // The burst covers what the log holds already.
  const [pace, rate] = [new Pace(clock, 4 * OUTPUT_BURST), outputRate(pod)];
  const chunks = runtime.logs(chosen.id, {
    follow,
    tailLines: numberOf(query, 'tailLines'),
    sinceMs: sinceOf(query, clock),
    timestamps: query.get('timestamps') === 'true',
    signal: abort.signal,
  });
  try {
    for await (const { data } of chunks) {
      const part = data.length > left ? data.subarray(0, left) : data;
      left -= part.length;
      if (!response.write(part) && !abort.signal.aborted) await once(response, 'drain', { signal: abort.signal });
      if (left <= 0 || abort.signal.aborted) break;
      const waitMs = follow ? pace.charge(data.length + LINE_OVERHEAD, rate) : 0;
      if (waitMs > 0) await clock.sleep(waitMs, abort.signal);
    }
  } catch (error) {
    if (!abort.signal.aborted) throw error;
  }
  abort.abort();
  response.end();
}

function numberOf(query: URLSearchParams, name: string): number | undefined {
  const value = query.get(name);
  return value === null || !/^\d+$/.test(value) ? undefined : Number(value);
}

function sinceOf(query: URLSearchParams, clock: Clock): number | undefined {
  const seconds = numberOf(query, 'sinceSeconds');
  if (seconds !== undefined) return clock.nowMs() - seconds * 1000;
  const time = Date.parse(query.get('sinceTime') ?? '');
  return Number.isNaN(time) ? undefined : time;
}
