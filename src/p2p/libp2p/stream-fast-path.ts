/**
 * A message between peers passes three of libp2p's streams at each end: socket, cipher, channel. Each puts it into a buffer, takes it out again and
 * tells so by events, which together costs more than the cipher and the kernel do. Here a stream that is open and holds nothing back passes it on at once.
 * In every other state, and where libp2p's streams are not what is expected of them, all goes its usual way.
 */

/** What is used of the `Uint8ArrayList` that libp2p passes. */
export interface ByteList {
  readonly byteLength: number;
  subarray(): Uint8Array;
  sublist(): ByteList;
  consume(bytes: number): void;
  append(bytes: Uint8Array | ByteList): void;
}

type Bytes = Uint8Array | ByteList;
type Listener = (event: { readonly data: Bytes }) => void;

/** What libp2p's interfaces leave out of `AbstractMessageStream`. */
interface Reading {
  readonly readStatus: string;
  readonly remoteWriteStatus: string;
  readonly readBufferLength: number;
  onData(data: Bytes): void;
  listenerCount(type: string): number;
  addEventListener(type: string, listener: unknown, options?: unknown): void;
  removeEventListener(type: string, listener: unknown, options?: unknown): void;
}

interface Writing {
  readonly writeStatus: string;
  readonly writeBufferLength: number;
  readonly maxMessageSize?: number;
  writableNeedsDrain: boolean;
  send(data: Bytes): boolean;
  sendData(data: ByteList): { readonly canSendMore: boolean };
}

/** What arrives goes straight to whoever listens from now on, while that is one. Such a listener must not throw. */
export function receiveDirectly(any: object): void {
  const stream = any as Reading;
  if (typeof stream.onData !== 'function') return;
  const onData = stream.onData.bind(stream);
  const add = stream.addEventListener.bind(stream);
  const remove = stream.removeEventListener.bind(stream);
  let newest: Listener | undefined;
  stream.addEventListener = (type, listener, options) => {
    // One with options may end by itself.
    if (type === 'message') newest = typeof listener === 'function' && !options ? (listener as Listener) : undefined;
    add(type, listener, options);
  };
  stream.removeEventListener = (type, listener, options) => {
    if (listener === newest) newest = undefined;
    remove(type, listener, options);
  };
  stream.onData = (data) => {
    const isOpen = stream.readStatus === 'readable' && stream.remoteWriteStatus === 'writable';
    const isNext = data.byteLength > 0 && stream.readBufferLength === 0;
    if (newest && isOpen && isNext && stream.listenerCount('message') === 1) newest({ data });
    else onData(data);
  };
}

/** For a stream whose `sendData` always takes all that it is given. */
export function sendDirectly(any: object): void {
  const stream = any as Writing;
  if (typeof stream.sendData !== 'function' || stream.maxMessageSize !== undefined) return;
  const send = stream.send.bind(stream);
  stream.send = (data) => {
    const isNext = stream.writeStatus === 'writable' && stream.writeBufferLength === 0 && !stream.writableNeedsDrain;
    if (!isNext || data instanceof Uint8Array || data.byteLength === 0) return send(data);
    // A list of its own: `sendData` may keep and change it.
    const { canSendMore } = stream.sendData(data.sublist());
    stream.writableNeedsDrain = !canSendMore;
    return canSendMore;
  };
}
