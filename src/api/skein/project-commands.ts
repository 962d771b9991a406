/** How the dashboard has a peer run a command on a Compose project (ADR 79). */
import type { PointCause } from '../storage/points.js';
import type { VolumeSummary } from '../summaries/volumes.js';

/** `POST /skein/v1/projects/NAMESPACE/PROJECT/COMMAND` answers with one {@link ProjectMessage} on each line. */
export const PROJECT_COMMANDS = ['restart', 'stop', 'start', 'rollback', 'rollbackData', 'rewind', 'update'] as const;
export type ProjectCommand = (typeof PROJECT_COMMANDS)[number];

export interface ProjectRequest {
  readonly namespace: string;
  /** The name as it is written in the files. */
  readonly project: string;
  readonly command: ProjectCommand;
  /** `?dryRun=true`: the plan is checked and described, and nothing is changed. */
  readonly isDryRun: boolean;
  /** `?to=`: the point of `rewind` in milliseconds, or the number of the version of a rollback. */
  readonly to?: number | undefined;
  /** `?after=`, from the `plan` of the dry run: the command is refused if another operation has come since. */
  readonly after?: string | undefined;
}

/** `Failed`: what it had deployed was left. `Undone`: it has failed, and was taken back. */
export const VERSION_OUTCOMES = ['Deployed', 'Failed', 'Undone'] as const;

/** A recorded version, without the contents of its variables and files. */
export interface VersionSummary {
  readonly number: number;
  readonly time: string;
  readonly outcome: (typeof VERSION_OUTCOMES)[number];
  readonly author?: string | undefined;
  readonly commit?: string | undefined;
  /** The first line of that commit's message. */
  readonly subject?: string | undefined;
  /** The version to which it has rolled back. */
  readonly of?: number | undefined;
  /** The reason, and the last lines of the log. Only for a user who may read the project's Secrets. */
  readonly failure?: string | undefined;
  /** How it differs from the last one before it that worked, as in the plan of `up`. For the same users. */
  readonly changes?: string | undefined;
  /** No later one has stayed. */
  readonly isDeployed: boolean;
  /** A point has the data as this version left it. */
  readonly hasData: boolean;
  readonly services: readonly { readonly name: string; readonly images: readonly string[] }[];
}

export interface PointSummary {
  readonly atMs: number;
  readonly cause: PointCause;
  readonly volumes: readonly string[];
}

/** The answer to the call `history`. */
export interface ProjectHistory {
  /** The newest first. */
  readonly versions: readonly VersionSummary[];
  readonly points: readonly PointSummary[];
  readonly notes: readonly string[];
}

/** An answer without `end` was cut off. The operation goes on. */
export type ProjectMessage =
  | { readonly type: 'progress' | 'warning' | 'failure'; readonly text: string }
  | { readonly type: 'plan'; readonly after: string }
  | { readonly type: 'end'; readonly ok: boolean };

/** Answers with `{items: string[]}`: the namespaces in which the caller may list Deployments. */
export const OWN_NAMESPACES_PATH = '/skein/v1/own-namespaces';

/** `GET` with `?namespace=` and `?project=`, the value of its label, answers with {@link ProjectFacts}. */
export const PROJECT_FACTS_PATH = '/skein/v1/project-facts';

export interface HostCertificate {
  readonly host: string;
  /** Absent if the host's Secret has no certificate for that name. */
  readonly certificate?: { readonly issuer: string; readonly untilMs: number } | undefined;
}

/** What a project's users need to know from objects that they may not read. */
export interface ProjectFacts {
  /** The host names that are served with HTTPS. */
  readonly hosts: readonly HostCertificate[];
  readonly volumes: readonly Pick<VolumeSummary, 'name' | 'state' | 'tone' | 'node' | 'copies' | 'backup'>[];
}
