/** What the agent's thread needs of the configuration at run time. Apart from the schema, so that the thread does not load zod. */
import type { AgentConfig } from './config.js';

export const DEFAULT_DATA_DIR = '/var/lib/skein';

/** Whether pods are containers with addresses of their own. */
export const runsPods = ({ runtime }: Pick<AgentConfig, 'runtime'>): boolean =>
  runtime === 'docker' || runtime === 'containerd';
