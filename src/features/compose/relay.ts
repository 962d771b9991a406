/** Passes logs and statistics from the node of a container to clients of `docker.sock`, as fast as they read. */
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { addAbortSignal } from 'node:stream';
import { FairPool } from '../../base/fair-pool.js';
import { errorText } from '../../base/log.js';
import { NodeCallError, type ParametersOf, type ResultOf } from '../../client/node-calls/calls.js';
import type { Connection } from '../../platform/net/listeners.js';

type Reading = ParametersOf<'containers.read'>;
export type Read = (node: string, reading: Reading, signal: AbortSignal) => Promise<ResultOf<'containers.read'>>;

/** For all sockets of a node. Past it, the namespace that has the most loses its newest. */
const MAX_RELAYED = 256;

export class Relay {
  private readonly places = new FairPool(() => MAX_RELAYED);
  private readonly open = new WeakMap<ServerResponse, AbortController>();

  constructor(private readonly read: Read) {}

  /** Never rejects. Call {@link end} when the client has gone. */
  async send(node: string, reading: Reading, response: ServerResponse, connection: Connection): Promise<void> {
    const abort = new AbortController();
    const { signal } = abort;
    const place = {
      caller: connection.caller,
      size: () => 1,
      evict: () => abort.abort(new Error('too many logs and statistics are being read')),
    };
    this.open.set(response, abort);
    this.places.charge(place);
    try {
      signal.throwIfAborted();
      const { content } = await this.read(node, reading, signal);
      if (reading.topic === 'logs') response.setHeader('Content-Type', 'application/vnd.docker.multiplexed-stream');
      response.flushHeaders();
      for await (const chunk of addAbortSignal(signal, content)) {
        await connection.run(() => response.write(chunk), (chunk as Buffer).length);
        if (response.writableNeedDrain) await once(response, 'drain', { signal });
      }
      response.end();
    } catch (error) {
      if (!response.headersSent)
        response
          .writeHead(error instanceof NodeCallError ? error.status : 503)
          .end(JSON.stringify({ message: errorText(error) }));
      else if (signal.aborted) response.end();
      else response.destroy();
    } finally {
      this.places.release(place);
      abort.abort();
    }
  }

  end(response: ServerResponse): void {
    this.open.get(response)?.abort();
  }
}
