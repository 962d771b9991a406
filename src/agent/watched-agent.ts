/** Runs a full peer's agent in a thread, under the watchdog. */
import { runWatched } from '../cluster/quarantine/watchdog.js';
import type { RunOptions } from '../platform/host/run-options.js';
import type { AgentConfig } from './config.js';
import { logOf } from './process.js';

export const runWatchedAgent = (config: AgentConfig, options: RunOptions): Promise<void> =>
  runWatched(new URL('./agent-thread.js', import.meta.url), config, logOf(config), options);
