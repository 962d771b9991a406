/** What a row of the table in `methods.ts` declares. */
import type { ZodMiniType } from 'zod/mini';
import type { WorkerName } from '../workers/nodes.js';
import type { Fields } from './fields.js';

/** The API group of {@link WorkerRight}. No objects of this group are served. */
export const TRANSFER_GROUP = 'transfer.skein.dev';

/**
 * The attributes with which a worker's call is authorized. Workers send these names to their peers, so they must not
 * change.
 */
export interface WorkerRight {
  readonly verb: 'get' | 'create' | 'update';
  readonly resource: 'volumes' | 'mounts' | 'images' | 'archives' | 'announcements' | 'containers';
  /**
   * The parameter that names the object. It must be in the path or query, because no body is read before authorization.
   */
  readonly object?: string;
}

/** The identity in the client certificate. A caller with a token has none of these. */
export interface Caller {
  readonly user?: string | undefined;
  readonly worker?: WorkerName | undefined;
  readonly isAdministrator?: boolean;
}

export type NodeDisk = 'pool' | 'data-directory';

export interface NodeMethod {
  /**
   * Who may call it. `peers` includes administrators and users with the right to `nodes/proxy`. A {@link WorkerRight}
   * adds the workers that have that right. `administrators` requires an administrator's certificate.
   */
  readonly callers: 'anyone' | 'peers' | 'administrators' | WorkerRight;
  /** `VERB /path/{parameter}?parameter&parameter` */
  readonly route: string;
  readonly parameters: Fields;
  /** The parameters that travel in headers, with the name of each header. */
  readonly headers?: Readonly<Record<string, string>>;
  /**
   * What the request's body holds: the parameters as JSON, a stream of data, or both (`framed`). With `duplex` the data
   * keeps flowing after the answer has begun.
   */
  readonly body?: 'json' | 'data' | 'framed' | 'duplex';
  readonly result: {
    /** Defaults to 200. */
    readonly status?: number;
    readonly json?: ZodMiniType;
    /** The media type of a streamed result, which is its field `content`. */
    readonly stream?: string;
    /** The fields of the result that travel in headers, with the name of each header. */
    readonly headers?: Readonly<Record<string, string>>;
  };
  /**
   * The HTTP status for each error code; other errors get 500. With `Status`, errors are the Kubernetes API's objects.
   */
  readonly errors?: Readonly<Record<string, number>> | 'Status';
  /**
   * The limit for JSON in either direction; defaults to {@link MAX_JSON_BYTES}. Handlers limit streams, by a volume's
   * size for example.
   */
  readonly maxBytes?: number;
  readonly deadline: {
    /** The longest time without a byte in either direction. */
    readonly silenceMs: number;
    /** The longest wait for the answer to begin, and for the first byte of its body. */
    readonly answerMs?: number;
    readonly firstByteMs?: number;
    /** The interval at which the server sends a newline while the handler runs. */
    readonly heartbeatMs?: number;
    /** While the handler runs and this disk completes writes, the server breaks the silence with status 102. */
    readonly waitsFor?: NodeDisk;
  };
  /** The call neither reuses a connection nor leaves one open. */
  readonly ownConnection?: true;
  /** The call repeats every few seconds, so its connection stays open. It fails if that has just been closed. */
  readonly keepsConnection?: true;
}

export const MAX_JSON_BYTES = 64 * 1024;
