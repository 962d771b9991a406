/** The fence of a real machine. */
import { join } from 'node:path';
import type { Command } from '../../../platform/host/command.js';
import { WriterGuard } from '../../../platform/host/writer-guard.js';
import { containerWriters } from '../../../platform/host/writers.js';
import { NodePermits, type NodePermitsDeps } from '../lease/node-permits.js';
import { NamespaceFence, type NamespaceFenceDeps } from './namespace-fence.js';

export type NodeFenceDeps = Omit<NodePermitsDeps, 'isWanted' | 'onChange'> &
  Pick<NamespaceFenceDeps, 'runtime' | 'hasPods'> & { readonly command: Command };

export function nodeFence(deps: NodeFenceDeps, nodeName: string, dataDir: string): NamespaceFence {
  return new NamespaceFence({
    ...deps,
    permits: (hooks) => new NodePermits({ ...deps, ...hooks }, nodeName),
    // The guard has its own directory and watcher, apart from those of the volumes.
    guard: (containersOf) =>
      new WriterGuard(
        {
          command: deps.command,
          monotonicMs: () => deps.clock.monotonicMs(),
          writersOf: (namespace) => Promise.resolve(containerWriters(containersOf(namespace))),
          subvolumeOf: () => Promise.resolve(undefined),
        },
        join(dataDir, 'fences'),
      ),
  });
}
