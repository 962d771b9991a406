/** Every node records what its services use (ADR 92). */
import { join } from 'node:path';
import type { CreateNodeFeature } from '../node-feature.js';
import { Meter, type Sources } from './meter.js';
import { Recorder } from './recorder.js';

export const createNodeUsage =
  (ingress: Pick<Sources, 'requests'> | undefined): CreateNodeFeature =>
  (deps, { dataDir }) => ({
    attach({ kubelet, volumes }) {
      const meter = new Meter({
        ...deps,
        pods: () => kubelet.running(),
        usedBytes: (namespace, claim) => volumes.use(namespace, claim)?.usedBytes,
        requests: async () => ingress?.requests(),
      });
      const service = new Recorder({ ...deps, meter }, join(dataDir, 'usage'));
      const read = async ({ namespace = '', sinceMs }: { namespace?: string | undefined; sinceMs: number }) => ({
        series: await service.read(namespace, sinceMs),
      });
      return { service, handlers: { 'usage.read': read } };
    },
  });
