import type { Environment } from './environment.js';
import type { ProjectClient } from './project-client.js';

/** One command's work on one project. */
export interface Session extends Environment {
  readonly client: ProjectClient;
  readonly timeoutMs: number;
}
