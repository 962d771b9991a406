/**
 * port-forward on the wire: SPDY/3.1 streams in pairs (data and error, by request id), directly on the connection or
 * tunnelled in WebSocket messages (`SPDY/3.1+portforward.k8s.io`); clients without SPDY get WebSocket channels.
 */
import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import type { Cancel, Clock } from '../../../base/clock.js';
import { LINGER_MS } from '../../../platform/net/relay.js';
import { answerPings, webSockets } from '../../../platform/net/web-sockets.js';
import { errorText } from '../../../base/log.js';
import { servePortChannels, speaksPortChannels, type ConnectPort } from './port-forward-channels.js';
import { askedProtocols, MAX_MESSAGE, refuseUpgrade } from './channel-connection.js';
import { ForwardedClient } from './forwarded-client.js';
import { acceptSpdy, isWebSocket, spdyProtocol } from './remote-command.js';
import { MAX_STREAMS, serveSpdy } from './spdy/session.js';
import type { SpdyStream } from './spdy/stream.js';

const PROTOCOL = 'portforward.k8s.io';
const TUNNEL = `SPDY/3.1+${PROTOCOL}`;
/** How long a stream waits for the other one of its pair: the kubelet's stream creation timeout. */
export const PARTNER_WAIT_MS = 30_000;

export function servePortForward(
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
  connect: ConnectPort,
  clock: Clock,
): void {
  if (isWebSocket(request)) {
    serveTunnel(request, socket, head, connect, clock);
    return;
  }
  acceptSpdy(socket, spdyProtocol(request, [PROTOCOL]) ?? PROTOCOL);
  if (head.length > 0) socket.unshift(head);
  servePairs(socket, connect, clock);
}

/** `ws` refuses the slash in the protocol's name, so the header is kept from it and answered by hand. */
function serveTunnel(request: IncomingMessage, socket: Duplex, head: Buffer, connect: ConnectPort, clock: Clock): void {
  const asked = askedProtocols(request);
  if (!asked.includes(TUNNEL)) {
    if (speaksPortChannels(asked)) servePortChannels(request, socket, head, connect, clock);
    else refuseUpgrade(socket, `unable to upgrade: none of the protocols ${asked.join(', ')} is served`);
    return;
  }
  delete request.headers['sec-websocket-protocol'];
  const options = { noServer: true, autoPong: false, maxPayload: MAX_MESSAGE, closeTimeout: LINGER_MS };
  const server = new (webSockets().WebSocketServer)(options);
  server.on('headers', (headers) => headers.push(`Sec-WebSocket-Protocol: ${TUNNEL}`));
  server.handleUpgrade(request, socket, head, (client) => {
    answerPings(client);
    const tunnel = webSockets().createWebSocketStream(client);
    tunnel.on('error', () => client.terminate());
    servePairs(tunnel, connect, clock);
  });
}

/** A stream that waits for the other one of its pair. */
interface Unpaired {
  readonly stream: SpdyStream;
  readonly cancel: Cancel;
}

const isData = ({ headers }: SpdyStream) => headers['streamtype'] === 'data';

function discard(stream: SpdyStream): void {
  stream.destroy();
  stream.input.destroy();
}

function servePairs(socket: Duplex, connect: ConnectPort, clock: Clock): void {
  const unpaired = new Map<string, Unpaired>();
  // A reset frees a pair's streams at once, but not an attempt to connect, nor input that the pod has yet to read.
  let forwarding = 0;
  const refuse = () => Promise.reject(new Error('too many connections are being opened'));
  const wait = (key: string, stream: SpdyStream) => {
    const cancel = clock.timer(PARTNER_WAIT_MS, () => discard(stream));
    unpaired.set(key, { stream, cancel });
    stream.once('close', () => {
      cancel();
      if (unpaired.get(key)?.stream === stream) unpaired.delete(key);
    });
  };
  const onStream = (stream: SpdyStream) => {
    const { port, requestid } = stream.headers;
    const key = requestid ?? port ?? '';
    const first = unpaired.get(key);
    // Clients send nothing on an error stream, and it is not read.
    if (!isData(stream)) stream.input.destroy();
    if (!first || first.stream.destroyed) return wait(key, stream);
    if (isData(first.stream) === isData(stream)) return discard(stream);
    first.cancel();
    unpaired.delete(key);
    const [data, error] = isData(stream) ? [stream, first.stream] : [first.stream, stream];
    const dial = forwarding < MAX_STREAMS / 2 ? connect : refuse;
    forwarding += 1;
    return void forward(Number(port), { data, error }, dial, clock).then(() => (forwarding -= 1));
  };
  serveSpdy(socket, onStream, () => undefined);
}

async function forward(
  port: number,
  { data, error }: { readonly data: SpdyStream; readonly error: SpdyStream },
  connect: ConnectPort,
  clock: Clock,
): Promise<void> {
  let target: Duplex;
  try {
    target = await connect(port);
  } catch (cause) {
    data.input.destroy();
    error.end(`error forwarding port ${port} to pod: ${errorText(cause)}`);
    data.end();
    return;
  }
  // The client has reset the stream meanwhile.
  if (data.destroyed) return void target.destroy();
  const client = new ForwardedClient({ input: data.input, output: data, isHeldUp: () => data.isHeldUp }, clock);
  data.once('finish', () => error.end());
  data.once('close', () => {
    error.end();
    // kubectl resets a stream whose end it has read. What it had sent until then still goes to the pod.
    if (!data.writableEnded) client.destroy();
    client.leave();
  });
  await client.relayTo(target);
}
