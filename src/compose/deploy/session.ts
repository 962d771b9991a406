import type { ProjectOperation } from '../../api/skein/projects.js';
import type { Warning } from '../warnings.js';
import type { Environment } from './environment.js';
import type { ProjectClient } from './project-client.js';

/** One command's work on one project. */
export interface Session extends Environment {
  readonly client: ProjectClient;
  readonly timeoutMs: number;
  /** Docker's `--timeout`: the seconds that containers get to stop, in place of their own. */
  readonly stopSeconds?: number | undefined;
  /** `--accept`: the user accepts this command's warnings about data and exposure. */
  readonly accepts?: boolean | undefined;
  /** Decides about those warnings in place of the project's record, and stops the command by rejecting. */
  readonly approve?: (risks: readonly Warning[]) => Promise<void>;
  /** The id of the last operation when the user confirmed this command. After another one, it is refused. */
  readonly after?: string | undefined;
  /** Lasts while an operation of this command may run in the cluster. */
  readonly whileOperating?: () => Disposable;
  /** A plan stops before its next step with this signal's reason. */
  readonly cancelled?: AbortSignal | undefined;
  /** Another peer has begun the plan. */
  readonly isResumed?: boolean;
}

/** How far an operation is. */
export interface Progress {
  /** `committed`: a deployment has succeeded, and the objects that the way back needs are being deleted. */
  readonly phase?: 'undoing' | 'committed' | 'rewinding' | 'rewound' | 'returning' | 'returned';
  /** The point of the data before its first change, and the mark of the version that ran on that; null for none. */
  readonly point?: { readonly atMs: number; readonly version: string } | null;
  /** Why it is being taken back. */
  readonly failure?: string;
}

/** For each deployed service, the digest of its recorded version; empty if it has none. */
export type Left = Readonly<Record<string, string>>;

/** The session in which the controller carries out an operation. */
export interface OperationSession extends Session {
  readonly operation: ProjectOperation;
  readonly journal: {
    readonly progress: Progress;
    /** Resolves when it is stored. After a rejection the session writes nothing more. */
    advance(changes: Progress): Promise<void>;
    /** Names the last version that worked. */
    noteVersion(number: number): void;
    /** Names all services that are deployed now. One without a value is as it was. */
    noteLeft(services: Partial<Left> | undefined): void;
  };
}
