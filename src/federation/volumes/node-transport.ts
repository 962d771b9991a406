/** {@link CopyOperations} over a node's kubelet port: both ends. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Readable } from 'node:stream';
import { LINKED_VOLUMES_PATH } from '../../api/federation/node-paths.js';
import type { NodeRequest } from '../../node/volumes/replicated/transfer.js';
import { callNode, openCall, serveCall } from '../node-calls.js';
import { CopyStore, type CopyStoreDeps } from './copy-store.js';
import type { CopyNodes, CopyOperations } from './node-protocol.js';

const OPERATIONS = ['list', 'take', 'send', 'receive', 'confirm', 'restore', 'retain'] as const;

export function copyServer(deps: CopyStoreDeps): (request: IncomingMessage, response: ServerResponse) => Promise<void> {
  const store = new CopyStore(deps);
  return (request, response) => {
    const name = OPERATIONS.find((one) => request.url === LINKED_VOLUMES_PATH + one);
    return serveCall(name && ((parameters, data) => store[name](parameters, data)), request, response);
  };
}

export const copyNodes =
  (request: NodeRequest): CopyNodes =>
  (node, signal) => {
    const call =
      <T>(name: keyof CopyOperations) =>
      (parameters: unknown, data?: Readable) =>
        callNode<T>(request, { node, path: LINKED_VOLUMES_PATH + name, parameters, data, signal });
    return {
      list: call('list'),
      take: call('take'),
      send: (parameters) => openCall(request, { node, path: `${LINKED_VOLUMES_PATH}send`, parameters, signal }),
      receive: call('receive'),
      confirm: call('confirm'),
      restore: call('restore'),
      retain: call('retain'),
    };
  };
