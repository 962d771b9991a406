/** Serves the routes of `routes.ts`. A worker is known by its client certificate only. */
import { ApiError, badRequest, serviceUnavailable } from '../../../api/errors.js';
import type { Node } from '../../../api/types/core-v1.js';
import { workerIdOf, workerOf, type WorkerName } from '../../../api/workers/nodes.js';
import { parseEnvelope, type Envelope } from '../../../api/workers/protocol.js';
import { isRecord } from '../../../base/is-record.js';
import { jsonLines } from '../../../client/json-lines.js';
import { connectionOf, isGone, sendPieces, unreadBytesOf } from '../../../control/apiserver/http/exchange.js';
import { sendBytes, sendJson } from '../../../control/apiserver/http/response.js';
import type { RouteCall } from '../../../control/apiserver/http/routes.js';
import { parseObject } from '../../../security/ca/join-protocol.js';
import type { ObjectReader } from '../../../store/object-store.js';
import type { FeedHub } from './feed-hub.js';
import { joinWorker, workerRefusal, type WorkerJoinDeps } from './join.js';
import type { WorkerHandlers } from './routes.js';

export interface WorkerHandlersDeps extends WorkerJoinDeps {
  readonly store: Pick<ObjectReader, 'get'>;
  /** Waits until this peer has every acknowledged write. */
  readonly fresh: () => Promise<void>;
  readonly hasMajority: () => boolean;
  /** Started for the first feed. */
  readonly hub: () => Promise<Pick<FeedHub, 'attach' | 'pace'>>;
  readonly forward: (envelope: Envelope) => void;
  readonly renew?: (worker: WorkerName) => void;
}

/** The idle timeout; a worker sends a message every few seconds. */
const SILENCE_MS = 30_000;
const MAX_LINE_BYTES = 128 * 1024;

function callerOf({ request }: RouteCall): WorkerName {
  const { certificate } = connectionOf(request);
  const worker = certificate && workerOf({ name: certificate.commonName, groups: certificate.organizations });
  if (!worker) throw new ApiError(403, 'Forbidden', "this path requires a worker's client certificate");
  return worker;
}

export function workerHandlers(deps: WorkerHandlersDeps): WorkerHandlers {
  const nodeOf = (name: string) =>
    deps.store.get({ group: '', resource: 'nodes', namespace: '', name }) as Node | undefined;

  function checkRelease({ name }: WorkerName, formats: unknown): void {
    const refusal = workerRefusal(formats, deps.level(), nodeOf(name));
    if (refusal !== undefined) throw badRequest(refusal);
  }

  /** A peer that is behind must neither serve a removed worker nor take a worker's state back in time. */
  async function checkRegistration({ name, id }: WorkerName): Promise<void> {
    await deps.fresh();
    const node = nodeOf(name);
    if (workerIdOf(node) === id && !node?.metadata.deletionTimestamp) return;
    // The worker may have joined on the other side of a partition.
    if (!deps.hasMajority())
      throw serviceUnavailable(`this peer does not know the worker ${name}, and has no majority`);
    throw new ApiError(410, 'Gone', `the worker ${name} was removed from the cluster`);
  }

  return {
    async join({ request, response, body }) {
      const answer = await joinWorker(deps, body);
      await sendBytes(request, response, answer.status, Buffer.from(answer.body));
    },

    async certificates(call) {
      const worker = callerOf(call);
      const publicKey = Buffer.from(String(parseObject(call.body)?.['publicKey']), 'base64');
      const certificates = await deps.issue(publicKey, worker).catch((cause: unknown) => {
        throw badRequest('publicKey must be a P-256 key', cause);
      });
      await sendJson(call.request, call.response, 200, certificates);
    },

    async feed(call) {
      const { request, response, upload } = call;
      const worker = callerOf(call);
      const observed = (connectionOf(request).remoteAddress ?? '').replace(/^::ffff:/, '');
      const close = () => {
        response.destroy();
        upload.destroy();
      };
      let heardMs = deps.clock.monotonicMs();
      const cancel = deps.clock.interval(SILENCE_MS / 2, () => {
        if (deps.clock.monotonicMs() - heardMs > SILENCE_MS) close();
      });
      response.once('close', () => upload.destroy());
      let detach: (() => void) | undefined;
      let formats: unknown;
      try {
        for await (const line of jsonLines(upload, MAX_LINE_BYTES)) {
          heardMs = deps.clock.monotonicMs();
          if (detach) {
            // A new worker announces its release only after its first feed has begun.
            checkRelease(worker, formats);
            const envelope = parseEnvelope(line);
            if (envelope) deps.forward({ ...envelope, from: worker.id });
            else if (isRecord(line) && line['type'] === 'renew') deps.renew?.(worker);
            else if (isRecord(line) && typeof line['everyMs'] === 'number')
              (await deps.hub()).pace(worker, line['everyMs']);
            continue;
          }
          if (!isRecord(line) || !Array.isArray(line['digests'])) throw badRequest('a feed begins with digests');
          const hub = await deps.hub();
          await checkRegistration(worker);
          checkRelease(worker, (formats = line['formats']));
          if (isGone(response)) return;
          response.writeHead(200, { 'Content-Type': 'application/json' });
          response.flushHeaders();
          detach = hub.attach(worker, line['digests'], observed, {
            write: (pieces) => sendPieces(response, pieces),
            unreadBytes: () => unreadBytesOf(response),
            close,
          });
        }
        if (!detach) throw badRequest('a feed begins with digests');
      } catch (error) {
        // Once the feed runs, any end of the connection is a normal one.
        if (!detach && !isGone(response)) throw error;
        if (error instanceof ApiError) close();
      } finally {
        cancel();
        detach?.();
      }
    },
  };
}
