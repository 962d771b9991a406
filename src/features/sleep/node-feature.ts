/** Idle pods sleep, and a packet wakes them (ADR 77). The rest is loaded when the node gets its first such pod. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { maySleep } from '../../api/skein/sleep.js';
import type { Cancel } from '../../base/clock.js';
import { errorText } from '../../base/log.js';
import { isDormant } from '../../node/kubelet/sleep-record.js';
import type { CreateNodeFeature } from '../node-feature.js';
import type { Sleeper } from './sleeper.js';

/** `ruleEvents` tells of lost iptables rules. It is absent where pods have no network of their own. */
export const createNodeSleep =
  (ruleEvents: { onChange(listener: () => void): Cancel } | undefined): CreateNodeFeature =>
  (deps, { nodeName, dataDir }) => ({
    attach({ kubelet, memory }) {
      const directory = join(dataDir, 'sleep');
      let sleeper: Sleeper | undefined;
      let loaded: Promise<Sleeper> | undefined;
      let ignoreRules: Cancel | undefined;

      async function load(): Promise<Sleeper> {
        const [{ Sleeper }, { LinuxKernel }] = await Promise.all([import('./sleeper.js'), import('./kernel.js')]);
        const kernel = ruleEvents && new LinuxKernel(deps, directory);
        sleeper = new Sleeper({ ...deps, kernel, memory, pods: kubelet.sleep }, nodeName);
        memory.relieve = () => sleeper?.relieve() ?? false;
        ignoreRules = ruleEvents?.onChange(() => sleeper?.refresh());
        return sleeper;
      }

      kubelet.sleep.supervisor = {
        synced(pod) {
          if (sleeper) return sleeper.synced(pod);
          if (!maySleep(pod.pod) && !isDormant(pod.sleep)) return;
          (loaded ??= load())
            .then((one) => one.synced(pod))
            .catch((error: unknown) => deps.log.error('pods cannot sleep', { error: errorText(error) }));
        },
        readdressed: async (pod) => (await (loaded ??= load())).readdressed(pod),
        keepAwake: (uid, cause) => sleeper?.keepAwake(uid, cause),
        probeSource: (uid) => sleeper?.probeSource(uid),
      };
      const service = {
        name: 'sleep',
        async start() {
          // The kernel may have rules of an earlier agent.
          if (!existsSync(directory)) return;
          const { sandboxes } = await deps.runtime.list();
          (await (loaded ??= load())).expect(sandboxes.filter(({ state }) => state === 'ready').map(({ uid }) => uid));
        },
        async stop() {
          await (await loaded)?.stop();
          ignoreRules?.();
        },
      };
      return { service };
    },
  });
