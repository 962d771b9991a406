/** Calls to a driver on this machine: gRPC over its Unix socket. */
import { createRequire } from 'node:module';
import type * as Grpc from '@grpc/grpc-js';
import type { Clock } from '../../base/clock.js';
import { decode, encode, type MessageName } from './messages.js';

/** The status of a call, as gRPC numbers it. */
export const NOT_FOUND = 5;

export class CsiError extends Error {
  constructor(
    /** gRPC's status. */
    readonly status: number,
    message: string,
  ) {
    super(message);
    this.name = 'CsiError';
  }
}

/** A method's path, and its request and response types. */
interface Method {
  readonly path: string;
  readonly request: MessageName;
  readonly response: MessageName;
}

const method = (path: string, request: MessageName, response: MessageName = 'Empty'): Method => ({
  path,
  request,
  response,
});

export const METHODS = {
  getInfo: method('/pluginregistration.Registration/GetInfo', 'Empty', 'PluginInfo'),
  notify: method('/pluginregistration.Registration/NotifyRegistrationStatus', 'RegistrationStatus'),
  nodeInfo: method('/csi.v1.Node/NodeGetInfo', 'Empty', 'NodeInfo'),
  capabilities: method('/csi.v1.Node/NodeGetCapabilities', 'Empty', 'NodeCapabilities'),
  stage: method('/csi.v1.Node/NodeStageVolume', 'StageRequest'),
  unstage: method('/csi.v1.Node/NodeUnstageVolume', 'UnstageRequest'),
  publish: method('/csi.v1.Node/NodePublishVolume', 'PublishRequest'),
  unpublish: method('/csi.v1.Node/NodeUnpublishVolume', 'UnpublishRequest'),
  expand: method('/csi.v1.Node/NodeExpandVolume', 'ExpandRequest', 'ExpandResponse'),
  stats: method('/csi.v1.Node/NodeGetVolumeStats', 'StatsRequest', 'StatsResponse'),
} as const;

let grpc: typeof Grpc | undefined;

/** The same driver timeout as in the upstream kubelet. */
const TIMEOUT_MS = 120_000;

/**
 * Makes one call on its own connection: calls are rare, and a replaced driver is found immediately. Throws
 * {@link CsiError}.
 */
export function callDriver<T>(
  clock: Clock,
  socket: string,
  { path, request, response }: Method,
  content: object,
  timeoutMs = TIMEOUT_MS,
): Promise<T> {
  grpc ??= createRequire(import.meta.url)('@grpc/grpc-js') as typeof Grpc;
  const { Client, credentials, Metadata } = grpc;
  const client = new Client(`unix:${socket}`, credentials.createInsecure());
  return new Promise<T>((resolve, reject) => {
    client.makeUnaryRequest<object, T>(
      path,
      (body) => encode(request, body),
      (bytes) => decode<T>(response, bytes),
      content,
      new Metadata(),
      { deadline: clock.nowMs() + timeoutMs },
      (error: Grpc.ServiceError | null, answer?: T) => {
        client.close();
        if (error) reject(new CsiError(error.code, `rpc error: code = ${nameOf(error.code)} desc = ${error.details}`));
        else resolve(answer as T);
      },
    );
  });
}

const CODES = [
  'OK',
  'Canceled',
  'Unknown',
  'InvalidArgument',
  'DeadlineExceeded',
  'NotFound',
  'AlreadyExists',
  'PermissionDenied',
  'ResourceExhausted',
  'FailedPrecondition',
  'Aborted',
  'OutOfRange',
  'Unimplemented',
  'Internal',
  'Unavailable',
  'DataLoss',
  'Unauthenticated',
];
const nameOf = (code: number) => CODES[code] ?? String(code);
