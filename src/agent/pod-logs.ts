/** The logs of this machine's pods as files for collectors, and as what `skein logs -l` asks for. */
import type { Clock } from '../base/clock.js';
import type { Logger } from '../base/log.js';
import type { Pod } from '../api/types/core-v1.js';
import { LogFeed } from '../node/logs/log-feed.js';
import { podLogsHandlers } from '../node/logs/logs-server.js';
import { PodLogs } from '../node/logs/pod-logs.js';
import type { Runtime } from '../node/runtime/runtime.js';
import type { NodeHandlers } from '../client/node-calls/calls.js';
import type { AgentConfig } from './config.js';
import { logDirectoryOf } from './config-values.js';

export function createPodLogs(
  deps: { readonly clock: Clock; readonly log: Logger; readonly runtime: Runtime },
  config: AgentConfig,
  nodeName: string,
  findPod: (namespace: string, name: string) => Pod | undefined,
): { readonly service: PodLogs; readonly handlers: NodeHandlers } {
  const folder = logDirectoryOf(config);
  const feed = new LogFeed();
  const service = new PodLogs(
    { ...deps, pod: findPod, feed },
    {
      nodeName,
      folder,
      limits: { maxBytes: config.containerLogMegabytes * 1024 * 1024, maxFiles: config.containerLogFiles },
      keepMs: config.pastLogHours * 3_600_000,
      keepBytes: config.pastLogMegabytes * 1024 * 1024,
    },
  );
  return { service, handlers: podLogsHandlers(folder, feed) };
}
