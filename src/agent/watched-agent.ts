/** Runs a full peer's agent in a thread, under the watchdog. */
import { runWatched } from '../cluster/quarantine/watchdog.js';
import type { RunOptions } from '../platform/host/run-options.js';
import { createLogger } from '../platform/observability/log.js';
import type { AgentConfig } from './config.js';
import { logOf } from './process.js';

/** The watchdog sends no heartbeats, so it can wait for its last lines to be written. */
export const runWatchedAgent = (config: AgentConfig, options: RunOptions): Promise<void> =>
  runWatched(new URL('./agent-thread.js', import.meta.url), config, logOf(config, createLogger), options);
