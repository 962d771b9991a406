/**
 * Stores the deployment that has begun, and its progress. Only the holder of the project's lock writes it. A record
 * that cannot be written stops no deployment, and one that is damaged or outdated is ignored: the next command then
 * knows only what is deployed.
 */
import * as z from 'zod';
import type { Stored } from '../../api/object.js';
import type { Secret } from '../../api/types/core-v1.js';
import { errorText } from '../../base/log.js';
import { printable } from '../../base/printable.js';
import { parseNote } from '../translate/names.js';
import { identityOf } from '../translate/translate.js';
import { describes, type Deployment } from './deployment.js';
import type { Observed } from './observe.js';
import { annotated } from './origins.js';
import type { ProjectClient } from './project-client.js';
import {
  areOfProject,
  contentOf,
  forgetRecords,
  objectSchema,
  partsOf,
  recordSecrets,
  recordsOf,
  secretsFor,
} from './record-secrets.js';
import type { Session } from './session.js';

/** On the first part, whose data cannot change. */
const PROGRESS = 'compose.skein.dev/progress';

const WORKLOADS = ['Deployment', 'StatefulSet', 'DaemonSet', 'Job'];
const texts = z.array(z.string());

const recordSchema = z.object({
  /** The id of the newest version when the deployment began. */
  base: z.string(),
  entries: z.array(
    z.object({
      identity: z.string(),
      was: objectSchema(...WORKLOADS, 'Service', 'Ingress', 'NetworkPolicy').optional(),
      returns: z.boolean(),
      versions: texts,
    }),
  ),
  rollouts: z.array(z.object({ name: z.string(), workload: objectSchema(...WORKLOADS), mustFinish: z.boolean() })),
  needs: texts,
  homes: z.array(z.object({ service: z.string(), paths: texts, nodes: texts })),
  wasFailing: z.boolean(),
  target: z.object({ isLast: z.boolean(), jobs: texts }).optional(),
  inputs: z.string().optional(),
});

const progressSchema = z.object({
  /** `committed`: it has succeeded, and the objects that the way back needs are being deleted. */
  phase: z.enum(['applying', 'undoing', 'committed']),
  /** The point of the data before its first change, and the mark of the version that ran on that. */
  point: z.object({ atMs: z.number().min(0).max(8e15), version: z.string() }).optional(),
  /** Why it is being taken back. */
  failure: z.string().optional(),
});

export type DeploymentProgress = z.infer<typeof progressSchema>;

export interface Interrupted extends Deployment {
  readonly progress: DeploymentProgress;
  /** It has recorded its version, so that only its own record is left to delete. */
  readonly isRecorded: boolean;
}

const baseIn = (secrets: readonly Stored<Secret>[]) => recordsOf('version', secrets)[0]?.id ?? '';

/** The deployment that a command has left unfinished, if it still describes the project. */
export async function readInterrupted(client: ProjectClient, observed: Observed): Promise<Interrupted | undefined> {
  const secrets = await recordSecrets(client);
  const [newest, other] = recordsOf('deployment', secrets);
  // Each side of a network partition has begun one, and neither knows what the merge has made of the project.
  if (!newest || other?.number === newest.number) return undefined;
  const content = contentOf(newest);
  const progress = progressSchema.safeParse(parseNote(newest.parts[0]?.metadata.annotations?.[PROGRESS])).data;
  if (!progress || !recordSchema.safeParse(content).success) return undefined;
  const { base, ...deployment } = content as Deployment & { readonly base: string };
  const { entries, rollouts } = deployment;
  const objects = [...entries.flatMap(({ was }) => was ?? []), ...rollouts.map(({ workload }) => workload)];
  const isSound = entries.every(({ identity, was }) => !was || identityOf(was) === identity);
  if (!isSound || !areOfProject(objects, client.project)) return undefined;
  const isRecorded = base !== baseIn(secrets);
  const isInForce =
    progress.phase === 'committed'
      ? describes({ ...deployment, needs: [] }, observed)
      : !isRecorded && describes(deployment, observed);
  return isInForce ? { ...deployment, progress, isRecorded } : undefined;
}

export class DeploymentRecord {
  private first: Stored | undefined;

  constructor(
    private readonly session: Session,
    public progress: DeploymentProgress,
  ) {}

  /** Takes the place of earlier records, which count until this one is complete. */
  open(deployment: Deployment): Promise<void> {
    const { client, random } = this.session;
    return this.attempt(async () => {
      const secrets = await recordSecrets(client);
      const number = (recordsOf('deployment', secrets)[0]?.number ?? 0) + 1;
      const content = { ...deployment, base: baseIn(secrets) };
      for (const part of secretsFor(client.project, { kind: 'deployment', number, content }, random)) {
        const made = await client.apply(this.first ? part : annotated(part, PROGRESS, JSON.stringify(this.progress)));
        this.first ??= made;
      }
      for (const part of partsOf('deployment', secrets)) await client.discard(part);
    });
  }

  advance(changes: Partial<DeploymentProgress>): Promise<void> {
    this.progress = { ...this.progress, ...changes };
    const annotations = { [PROGRESS]: JSON.stringify(this.progress) };
    return this.attempt(async () => this.first && this.session.client.patch(this.first, { metadata: { annotations } }));
  }

  /** Deletes the records of earlier deployments too. */
  close(): Promise<void> {
    this.first = undefined;
    return this.attempt(() => forgetRecords(this.session.client, 'deployment'));
  }

  private async attempt(write: () => Promise<unknown>): Promise<void> {
    try {
      await write();
    } catch (error) {
      const reason = printable(errorText(error));
      this.session.report.warning(`Warning: the progress of this deployment could not be recorded: ${reason}\n`);
    }
  }
}
