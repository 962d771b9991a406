import type { ResourceRef } from '../../../src/api/resource.js';
import type { MemoryClient } from '../../simulator/memory-client.js';

const WRITES = new Set(['create', 'update', 'updateStatus', 'patch', 'delete']);

/** One machine's way to an API that all share: its writes go through `around`. */
export const intercepted = (
  client: MemoryClient,
  around: (verb: string, resource: ResourceRef, object: unknown, write: () => Promise<unknown>) => Promise<unknown>,
): MemoryClient =>
  new Proxy(client, {
    get(target, verb: string) {
      const member: unknown = Reflect.get(target, verb);
      if (typeof member !== 'function') return member;
      if (!WRITES.has(verb)) return member.bind(target);
      return (...args: [ResourceRef, unknown]) => around(verb, args[0], args[1], () => member.apply(target, args));
    },
  });
