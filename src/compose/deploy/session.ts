import type { Warning } from '../warnings.js';
import type { Environment } from './environment.js';
import type { ProjectClient } from './project-client.js';

/** One command's work on one project. */
export interface Session extends Environment {
  readonly client: ProjectClient;
  readonly timeoutMs: number;
  /** `--accept`: the user accepts this command's warnings about data and exposure. */
  readonly accepts?: boolean | undefined;
  /** Decides about those warnings in place of the project's record, and stops the command by rejecting. */
  readonly approve?: (risks: readonly Warning[]) => Promise<void>;
}
