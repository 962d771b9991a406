/** How the dashboard has a peer run a command on a Compose project (ADR 79). */
import type { PointCause } from '../storage/points.js';

/** `POST PROJECTS_PATH/NAMESPACE/PROJECT/COMMAND` answers with one {@link ProjectMessage} on each line. */
export const PROJECTS_PATH = '/skein/v1/projects';

export const PROJECT_COMMANDS = ['restart', 'stop', 'start', 'rollback', 'rollbackData', 'rewind', 'versions'] as const;
export type ProjectCommand = (typeof PROJECT_COMMANDS)[number];

export interface ProjectRequest {
  readonly namespace: string;
  /** The name as it is written in the files. */
  readonly project: string;
  readonly command: ProjectCommand;
  /** `?dryRun=true`: the plan is checked and described, and nothing is changed. */
  readonly isDryRun: boolean;
  /** `?to=MILLISECONDS`: the point of `rewind`. */
  readonly toMs?: number | undefined;
}

/** A recorded version, without the contents of its variables and files. */
export interface VersionSummary {
  readonly time: string;
  /** Whether the project's workloads are those of this version. */
  readonly isDeployed: boolean;
  /** Whether a rollback would return to it, and a point has its data. */
  readonly hasData?: boolean;
  readonly services: readonly { readonly name: string; readonly images: readonly string[] }[];
}

export interface PointSummary {
  readonly atMs: number;
  readonly cause: PointCause;
  readonly volumes: readonly string[];
}

/** An answer without `end` was cut off, so the result of the command is unknown. */
export type ProjectMessage =
  | { readonly type: 'progress' | 'warning' | 'failure'; readonly text: string }
  | {
      readonly type: 'versions';
      readonly versions: readonly VersionSummary[];
      readonly points?: readonly PointSummary[];
      readonly notes?: readonly string[];
    }
  | { readonly type: 'end'; readonly ok: boolean };
