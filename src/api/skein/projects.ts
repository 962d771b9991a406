/**
 * A Compose project as an object, and the operations that one controller carries out on it (ADR 85). Clients plan an
 * operation, submit it to any peer, and follow it. Only peers write these objects. Pure.
 */
import type { KubeObject } from '../object.js';
import type { ResourceRef } from '../resource.js';

export const PROJECTS: ResourceRef<Project> = Object.freeze({
  group: 'compose.skein.dev',
  version: 'v1',
  resource: 'projects',
  kind: 'Project',
  namespaced: true,
});

export const OPERATIONS = ['up', 'rollback', 'rewind', 'stop', 'start', 'restart', 'run', 'down', 'rm'] as const;
export type OperationName = (typeof OPERATIONS)[number];
export type Outcome = 'Succeeded' | 'Failed' | 'Cancelled';

export interface ProjectOperation {
  readonly id: string;
  /** Only the controller of backups begins a `restore`. Its `user` is the name of the BackupRestore. */
  readonly command: OperationName | 'restore';
  readonly user: string;
  readonly startedAt: string;
  /** The digest of a commit's files and variables, by which a Git runner knows its own deployment. */
  readonly inputs?: string | undefined;
  /** With `force`, it does not wait for anything, and takes nothing back. */
  readonly cancel?: { readonly user: string; readonly force: boolean } | undefined;
  /** Absent while it runs. */
  readonly outcome?: Outcome | undefined;
}

export interface Project extends KubeObject {
  /** The name as it is written in the files. */
  readonly spec: { readonly name: string };
  readonly status?: {
    readonly phase?: 'Busy' | 'Ready' | 'Failed' | 'Removed';
    /** The number of the last version that worked. */
    readonly version?: number | undefined;
    /** The one that runs, or the last. */
    readonly operation?: ProjectOperation;
    /** The id of an operation that was given up without a majority, so that its record could not say so. */
    readonly givenUp?: string | undefined;
    readonly conditions?: readonly { readonly lastTransitionTime: string }[];
  };
}

export const operationText = ({ command, user }: ProjectOperation): string =>
  command === 'restore' ? `the restore ${user}` : `skein ${command} by ${user}`;

/** The status while the operation runs, or after it. */
export function statusWith(
  before: Project['status'],
  operation: ProjectOperation,
  time: string,
  {
    version = before?.version,
    isRemoved = false,
    givenUp = before?.givenUp,
  }: { version?: number | undefined; isRemoved?: boolean | undefined; givenUp?: string | undefined } = {},
): NonNullable<Project['status']> {
  const { outcome } = operation;
  const phase = !outcome ? 'Busy' : outcome !== 'Succeeded' ? 'Failed' : isRemoved ? 'Removed' : 'Ready';
  const ready = { type: 'Ready', status: phase === 'Ready' ? 'True' : 'False', lastTransitionTime: time };
  const conditions = [{ ...ready, reason: outcome ?? 'Running', message: operationText(operation) }];
  return { phase, version: isRemoved ? undefined : version, operation, givenUp, conditions };
}

/** The status of a project that runs, and has had no operation in this cluster. */
export function adoptedStatus(version: number | undefined, time: string): NonNullable<Project['status']> {
  const ready = { type: 'Ready', status: 'True', reason: 'Adopted', message: 'it was found deployed' };
  return { phase: 'Ready', version, conditions: [{ ...ready, lastTransitionTime: time }] };
}

/** The id of the operation that a BackupRestore is. */
export const restoreId = (uid: string): string => uid.replaceAll('-', '').slice(-16).padStart(16, '0');

/** `POST PROJECTS_PATH/NAMESPACE/PROJECT/CALL` with JSON. The dashboard has further calls there. */
export const PROJECTS_PATH = '/skein/v1/projects';
export const OPERATION_CALLS = ['state', 'submit', 'follow', 'cancel', 'history'] as const;
export type OperationCall = (typeof OPERATION_CALLS)[number];

export const MAX_OPERATION_BYTES = 32 * 2 ** 20;

/** The answer to `state` and `cancel`. */
export interface ProjectState {
  readonly operation?: ProjectOperation | undefined;
}

export interface Submission extends Pick<ProjectOperation, 'id' | 'inputs'> {
  readonly command: OperationName;
  /** The id of the last operation when the plan was made, or empty. After another one, the plan is refused. */
  readonly after: string;
  /** It replaces data, which needs a majority. */
  readonly replacesData: boolean;
  /** What the engine is to do. */
  readonly order: unknown;
}

export interface OutputLine {
  readonly type: 'progress' | 'warning' | 'failure';
  readonly text: string;
}

/** The answer to `follow`, which waits a while for lines from the number `from` on. */
export interface Followed {
  readonly lines: readonly OutputLine[];
  readonly next: number;
  readonly outcome?: Outcome | undefined;
  /** It waits for a majority of the peers, or no controller has taken it up. */
  readonly isStalled?: boolean;
  /** Warnings that ended it, about which the client wanted to decide. */
  readonly unaccepted?: unknown;
}

const column = (name: string, jsonPath: string, type = 'string') => ({ name, type, jsonPath });

/** A cluster has it once it has a project. */
export const PROJECT_DEFINITION = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: `${PROJECTS.resource}.${PROJECTS.group}` },
  spec: {
    group: PROJECTS.group,
    scope: 'Namespaced' as const,
    names: { plural: PROJECTS.resource, singular: 'project', kind: PROJECTS.kind, listKind: 'ProjectList' },
    versions: [
      {
        name: PROJECTS.version,
        served: true,
        storage: true,
        subresources: { status: {} },
        additionalPrinterColumns: [
          column('Status', '.status.phase'),
          column('Version', '.status.version', 'integer'),
          column('Operation', '.status.operation.command'),
          column('By', '.status.operation.user'),
          column('Age', '.metadata.creationTimestamp', 'date'),
        ],
        schema: {
          openAPIV3Schema: {
            type: 'object',
            description: 'A Compose project. skein writes it; its commands change the project.',
            properties: {
              spec: {
                type: 'object',
                description: 'Which project it is.',
                properties: { name: { type: 'string', description: 'The name as it is written in the files.' } },
              },
              status: {
                type: 'object',
                description:
                  'The last version that worked, and the running or last operation. The condition Ready holds if that has succeeded.',
                'x-kubernetes-preserve-unknown-fields': true,
              },
            },
          },
        },
      },
    ],
  },
};
