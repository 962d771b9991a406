/**
 * One probe, one answer: TCP connect and gRPC health (grpc.health.v1) from this node; HTTP is in http-check.ts. Exec
 * goes through the runtime. Every check ends within its time limit, whatever the peer does.
 */
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import type { Clock } from '../../base/clock.js';
import type { Container } from '../../api/types/core-v1.js';

export type ProbeAnswer =
  | {
      readonly outcome: 'success';
      readonly output: string;
      /** Worth an Event all the same. */ readonly warning?: string;
    }
  | { readonly outcome: 'failure'; readonly output: string }
  /** The result could not be determined. */
  | { readonly outcome: 'unknown'; readonly output: string };

export const success = (output = ''): ProbeAnswer => ({ outcome: 'success', output });
export const failure = (output: string): ProbeAnswer => ({ outcome: 'failure', output });

/** A port by number or by the name of one of the container's ports. */
export function portOf(container: Container, port: string | number): number | undefined {
  if (typeof port === 'number') return port;
  const named = container.ports?.find(({ name }) => name === port)?.containerPort;
  return named ?? (/^\d+$/.test(port) ? Number(port) : undefined);
}

/** The option that gives a connection its local address. */
export const from = (source: string | undefined): object => (source === undefined ? {} : { localAddress: source });

export function checkTcp(
  host: string,
  port: number,
  timeoutMs: number,
  clock: Clock,
  source?: string,
): Promise<ProbeAnswer> {
  return new Promise((resolve) => {
    const socket = connect({ host, port, ...from(source) });
    const end = (answer: ProbeAnswer) => {
      cancel();
      socket.destroy();
      resolve(answer);
    };
    const cancel = clock.timer(timeoutMs, () => end(failure(`dial tcp ${host}:${port}: i/o timeout`)));
    socket.once('connect', () => end(success()));
    socket.once('error', (error) => end(failure(dialText(error, host, port))));
  });
}

/** A failed connection in Go's words. */
export function dialText(error: NodeJS.ErrnoException, host: string, port: number): string {
  const why =
    error.code === 'ECONNREFUSED'
      ? 'connect: connection refused'
      : error.code === 'EHOSTUNREACH'
        ? 'connect: no route to host'
        : undefined;
  if (why !== undefined) return `dial tcp ${host}:${port}: ${why}`;
  return error.code === 'ECONNRESET' ? 'read: connection reset by peer' : error.message;
}

/** `grpc.health.v1.Health/Check`: success when the service answers SERVING. */
export function checkGrpc(
  host: string,
  port: number,
  service: string,
  timeoutMs: number,
  clock: Clock,
  source?: string,
): Promise<ProbeAnswer> {
  return new Promise((resolve) => {
    const session = connectHttp2(`http://${host.includes(':') ? `[${host}]` : host}:${port}`, from(source));
    const end = (answer: ProbeAnswer) => {
      cancel();
      session.destroy();
      resolve(answer);
    };
    const late = `timeout: failed to connect service "${host}:${port}" within ${timeoutMs / 1000}s: context deadline exceeded`;
    const cancel = clock.timer(timeoutMs, () => end(failure(late)));
    session.on('error', (error) => end(failure(`error: ${dialText(error, host, port)}`)));
    const stream = session.request({
      ':method': 'POST',
      ':path': '/grpc.health.v1.Health/Check',
      'content-type': 'application/grpc',
      te: 'trailers',
      'user-agent': 'kube-probe/1.36',
    });
    const parts: Buffer[] = [];
    stream.on('data', (part: Buffer) => parts.push(part));
    stream.on('error', (error) => end(failure(`error: ${dialText(error, host, port)}`)));
    stream.on('end', () => end(servingAnswer(Buffer.concat(parts))));
    const name = Buffer.from(service, 'utf8').subarray(0, 127);
    const message = name.length === 0 ? name : Buffer.concat([Buffer.from([0x0a, name.length]), name]);
    const frame = Buffer.alloc(5);
    frame.writeUInt32BE(message.length, 1);
    stream.end(Buffer.concat([frame, message]));
  });
}

/** The reply is one frame around `{1: status}`, where 1 is SERVING; an empty message is UNKNOWN. */
function servingAnswer(reply: Buffer): ProbeAnswer {
  const status = reply.length >= 7 && reply[5] === 0x08 ? (reply[6] ?? 0) : 0;
  if (status === 1) return success('service healthy');
  const names = ['UNKNOWN', 'SERVING', 'NOT_SERVING', 'SERVICE_UNKNOWN'];
  return failure(`service unhealthy (responded with "${names[status] ?? status}")`);
}
