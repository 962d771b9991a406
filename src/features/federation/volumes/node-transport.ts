/** {@link CopyOperations} as the `linkedVolumes` methods: both ends. */
import type { NodeCalls, NodeHandlers } from '../../../client/node-calls/calls.js';
import { CopyStore, type CopyStoreDeps } from './copy-store.js';
import type { CopyNodes } from './node-protocol.js';

export function copyHandlers(deps: CopyStoreDeps): NodeHandlers {
  const store = new CopyStore(deps);
  return {
    'linkedVolumes.list': (name) => store.list(name),
    'linkedVolumes.take': (request) => store.take(request),
    'linkedVolumes.send': async (request) => ({ content: await store.send(request) }),
    'linkedVolumes.receive': (request, { data }) => store.receive(request, data),
    'linkedVolumes.confirm': (request) => store.confirm(request),
    'linkedVolumes.restore': (request) => store.restore(request),
    'linkedVolumes.retain': (request) => store.retain(request),
  };
}

export const copyNodes =
  (calls: NodeCalls): CopyNodes =>
  (node, signal) => ({
    list: (name) => calls.call(node, 'linkedVolumes.list', name, { signal }),
    take: (request) => calls.call(node, 'linkedVolumes.take', request, { signal }),
    send: async (request) => (await calls.call(node, 'linkedVolumes.send', request, { signal })).content,
    receive: async (request, data) => {
      await calls.call(node, 'linkedVolumes.receive', request, { data, signal });
    },
    confirm: async (request) => {
      await calls.call(node, 'linkedVolumes.confirm', request, { signal });
    },
    restore: async (request) => {
      await calls.call(node, 'linkedVolumes.restore', request, { signal });
    },
    retain: async (request) => {
      await calls.call(node, 'linkedVolumes.retain', request, { signal });
    },
  });
