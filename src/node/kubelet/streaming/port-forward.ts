/**
 * port-forward on the wire: SPDY/3.1 streams in pairs (data and error, by request id), directly on the connection or
 * tunnelled in WebSocket messages (`SPDY/3.1+portforward.k8s.io`); clients without SPDY get WebSocket channels.
 */
import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { webSockets } from '../../../base/web-sockets.js';
import { errorText } from '../../../base/log.js';
import { servePortChannels, speaksPortChannels, type ConnectPort } from './port-forward-channels.js';
import { askedProtocols, FAREWELL_MS, refuseUpgrade } from './channel-connection.js';
import { acceptSpdy, isWebSocket, spdyProtocol } from './remote-command.js';
import { serveSpdy } from './spdy/session.js';
import type { SpdyStream } from './spdy/stream.js';

const PROTOCOL = 'portforward.k8s.io';
const TUNNEL = `SPDY/3.1+${PROTOCOL}`;

export function servePortForward(request: IncomingMessage, socket: Duplex, head: Buffer, connect: ConnectPort): void {
  if (isWebSocket(request)) {
    serveTunnel(request, socket, head, connect);
    return;
  }
  acceptSpdy(socket, spdyProtocol(request, [PROTOCOL]) ?? PROTOCOL);
  if (head.length > 0) socket.unshift(head);
  servePairs(socket, connect);
}

/** `ws` refuses the slash in the protocol's name, so the header is kept from it and answered by hand. */
function serveTunnel(request: IncomingMessage, socket: Duplex, head: Buffer, connect: ConnectPort): void {
  const asked = askedProtocols(request);
  if (!asked.includes(TUNNEL)) {
    if (speaksPortChannels(asked)) servePortChannels(request, socket, head, connect);
    else refuseUpgrade(socket, `unable to upgrade: none of the protocols ${asked.join(', ')} is served`);
    return;
  }
  delete request.headers['sec-websocket-protocol'];
  const options = { noServer: true, closeTimeout: FAREWELL_MS };
  const server = new (webSockets().WebSocketServer)(options);
  server.on('headers', (headers) => headers.push(`Sec-WebSocket-Protocol: ${TUNNEL}`));
  server.handleUpgrade(request, socket, head, (client) => {
    const tunnel = webSockets().createWebSocketStream(client);
    tunnel.on('error', () => client.terminate());
    servePairs(tunnel, connect);
  });
}

function servePairs(socket: Duplex, connect: ConnectPort): void {
  const pairs = new Map<string, { data?: SpdyStream; error?: SpdyStream }>();
  serveSpdy(
    socket,
    (stream) => {
      const { streamtype, port, requestid } = stream.headers;
      const key = requestid ?? port ?? '';
      const pair = pairs.get(key) ?? {};
      if (streamtype === 'data') pair.data = stream;
      else pair.error = stream;
      pairs.set(key, pair);
      if (!pair.data || !pair.error) return;
      pairs.delete(key);
      void forward(Number(port), { data: pair.data, error: pair.error }, connect);
    },
    () => pairs.clear(),
  );
}

async function forward(
  port: number,
  { data, error }: { readonly data: SpdyStream; readonly error: SpdyStream },
  connect: ConnectPort,
): Promise<void> {
  const { input } = data;
  try {
    const target = await connect(port);
    // The client has reset the stream meanwhile.
    if (data.destroyed) target.destroy();
    const close = () => {
      if (!data.writableEnded) data.end();
      if (!error.writableEnded) error.end();
    };
    target.on('error', close);
    target.on('close', close);
    // Input that nobody reads would stop all streams of the session.
    target.on('close', () => input.destroy());
    target.on('end', close);
    data.on('close', () => target.destroy());
    data.on('error', () => target.destroy());
    input.pipe(target);
    target.pipe(data, { end: false });
  } catch (cause) {
    input.destroy();
    error.end(`error forwarding port ${port} to pod: ${errorText(cause)}`);
    data.end();
  }
}
