/** The thread that holds the API server's connections: TLS, HTTP and the sending of frames that many answers share. */
import { parentPort, workerData } from 'node:worker_threads';
import { systemClock } from '../../../base/clock.js';
import { setMemoryBudget } from '../../../base/memory-budget.js';
import { errorText } from '../../../base/log.js';
import { returnFreeMemory } from '../../../platform/host/free-memory.js';
import type { TlsMaterial } from '../../../base/tls.js';
import { Listener } from '../http/listener.js';
import { Mailbox, type FromFront, type FrontOptions, type ListenFailure, type ToFront } from './protocol.js';
import { Bridge } from './bridge.js';

/** Serves until it is told to stop. Throws outside a worker thread. */
async function run(): Promise<void> {
  if (!parentPort) throw new Error('the front runs in a thread of its own');
  const options = workerData as FrontOptions;
  setMemoryBudget(options.memoryBytes);
  const mailbox = new Mailbox<FromFront>(systemClock, parentPort);
  const bridge = new Bridge(systemClock, mailbox, options);
  let renew: (tls: TlsMaterial) => void = () => undefined;
  const renewals = {
    onRenewal: (listener: (tls: TlsMaterial) => void) => {
      renew = listener;
      return () => (renew = () => undefined);
    },
  };
  const listener = new Listener(
    systemClock,
    { ...options, renewals },
    {
      request: (request, response) => bridge.request(request, response),
      upgrade: (request, socket, head) => bridge.upgrade(request, socket, head),
    },
  );
  parentPort.on('message', (messages: readonly ToFront[]) => {
    bridge.receive(messages);
    for (const message of messages) {
      if (message[0] === 'renew') renew(message[1]);
      else if (message[0] === 'stop') void listener.stop().then(() => mailbox.post(['stopped']));
    }
  });
  try {
    await listener.start();
    returnFreeMemory(systemClock);
    mailbox.post(['listening', listener.address]);
  } catch (error) {
    // An error's own fields (code, address, port) do not travel with it.
    mailbox.post(['refused', { ...(error as ListenFailure), message: errorText(error) }]);
  }
}

await run();
