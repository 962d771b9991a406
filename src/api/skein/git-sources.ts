/**
 * The objects through which `skein git`, its runner, the list of problems and the dashboard talk (ADR 78). A runner is
 * upgraded after its readers, so fields may only be added, and must be optional.
 */
import * as z from 'zod/mini';
import { flag, matching, number, optionalFlag, optionalText, text, texts, type ValueOf } from '../node-calls/fields.js';
import type { ConfigMap } from '../types/core-v1.js';

/** On a runner's namespace: the name of its source. */
export const RUNNER_LABEL = 'git.skein.dev/runner';
/** On a namespace that a source deploys into, and on what `skein git` has put there: the name of that source. */
export const SOURCE_LABEL = 'git.skein.dev/source';
/** Marks a slot, which may be emptied and deleted. The value is its own name, so a restored copy of it is none. */
export const PREVIEW_LABEL = 'git.skein.dev/preview';

export const runnerNamespace = (source: string): string => `git-${source}`;
/** The names of the objects in a runner's namespace. */
export const SETTINGS = 'settings';
export const STATUS = 'status';
export const KEYS = 'keys';
export const RUNNER = 'runner';
/** On the runner's pod: the releases that the cluster's nodes ran when it was started, separated by commas. */
export const RUNNER_RELEASE = 'git.skein.dev/release';
/** A ConfigMap in each project's namespace, for those who may read only that. */
export const REPORT = 'git.skein.dev';
/** The directory in which a source's repository appears, under the name of the source. */
export const REPOSITORIES = '/git';
export const TAGS = 'refs/tags/';

const optionalTexts = z.optional(texts);

const settingsSchema = z.object({
  url: text,
  /** If absent, the default branch that the runner has found first. */
  branch: optionalText,
  paths: texts,
  files: optionalTexts,
  profiles: optionalTexts,
  storageClass: optionalText,
  intervalMs: number,
  timeoutMs: number,
  /** The fingerprint of the SSH server's key. */
  hostKey: optionalText,
  ca: optionalText,
  username: optionalText,
  statusUrl: optionalText,
  isPrivileged: optionalFlag,
  /** The paths of the machines that its projects may mount, as `PATH` or `PATH:ro`. */
  allowedPaths: optionalTexts,
  /** Patterns of the paths of files that are not decrypted. */
  keptEncrypted: optionalTexts,
  isPaused: optionalFlag,
  build: z.optional(z.object({ node: text, memoryBytes: number, diskBytes: number, timeoutMs: number })),
  previews: z.optional(z.object({ pattern: text, slots: number, domain: text, keepMs: number })),
  /** The projects that the user has admitted. */
  projects: z.array(z.object({ directory: text, name: text })),
  /** The projects that run a commit or tag in place of the branch. `ref` is an id, or the whole name of a tag. */
  pins: z.optional(z.array(z.object({ namespace: text, ref: text }))),
  /**
   * The user's last request to look now. `accepted` has the hashes of accepted warnings, and `forced` the namespaces
   * to deploy in any case. With `pulls`, tags are pulled again where `pull_policy` asks for that.
   */
  sync: z.object({
    number,
    isForced: optionalFlag,
    accepted: optionalTexts,
    forced: optionalTexts,
    pulls: optionalFlag,
  }),
});
export type GitSettings = ValueOf<typeof settingsSchema>;

/**
 * | result | meaning | runs again |
 * |---|---|---|
 * | `Deploying` | it is under way, or was interrupted | at once |
 * | `Deployed` | `up` has succeeded | when its files change |
 * | `Waiting` | an image or the builder is not available | by itself |
 * | `Held` | it has a new warning about data or exposure | when its files change, or at `sync` |
 * | `Failed` | it was refused, or `up` has failed | when its files change, or at `sync` |
 * | `Removing` | the namespace of a preview is being emptied | at once |
 */
export type GitResult = 'Deploying' | 'Deployed' | 'Waiting' | 'Held' | 'Failed' | 'Removing';

const deploymentSchema = z.object({
  namespace: text,
  branch: text,
  commit: text,
  subject: text,
  result: matching(/^[A-Za-z]{1,20}$/) as z.ZodMiniType as z.ZodMiniType<GitResult, GitResult>,
  message: optionalText,
  /** When the first try of these files began. */
  sinceMs: number,
  /** The number of the request that it has answered. */
  sync: number,
  /** A keyed hash of all that the project has read. */
  digest: optionalText,
  /** The hashes of the warnings that were accepted, and of those that wait for it. */
  accepted: optionalTexts,
  pending: optionalTexts,
  built: z.optional(z.array(z.object({ service: text, digest: text, image: text }))),
  urls: optionalTexts,
  /** For a preview: its part of the host names, the branch's last commit, and since when the branch is gone. */
  slug: optionalText,
  head: optionalText,
  missingSinceMs: z.optional(number),
  pin: optionalText,
  /** A service has `pull_policy: always`. */
  pulls: optionalFlag,
  /** The services that it has not touched. */
  left: optionalTexts,
  /** The earlier commits that became no version of the project, newest first. */
  history: z.optional(z.array(z.object({ commit: text, subject: text, result: text, sinceMs: number }))),
});
export type GitDeployment = ValueOf<typeof deploymentSchema>;

/** The ports at localhost and the shared networks of a project. */
const needsSchema = z.object({ ports: z.array(number), networks: z.array(z.object({ name: text, isInternal: flag })) });
export type GitNeeds = ValueOf<typeof needsSchema>;

const foundSchema = z.object({
  directory: text,
  name: optionalText,
  needs: z.optional(needsSchema),
  error: optionalText,
  /** With an error: the name under which the project looks for its variables. */
  expected: optionalText,
});

const statusSchema = z.object({
  /** See `RUNNER_ANNOUNCEMENT`. */
  level: z.optional(number),
  /** The branch that is deployed, and its commit at the last complete run. */
  branch: optionalText,
  commit: optionalText,
  /** The number of the last request that is answered. */
  sync: number,
  /** A hash of the branches of the last complete run. */
  seen: optionalText,
  dueMs: z.optional(number),
  /** Why the repository cannot be read. `hostKey` is the fingerprint that an unknown server has shown. */
  failure: z.optional(z.object({ reason: text, message: text, sinceMs: number, hostKey: optionalText })),
  /** The directories that have a Compose file, each with its project's name or why that cannot be read. */
  found: z.optional(z.array(foundSchema)),
  /** What is left out: directories that are not admitted, or branches without a free slot. */
  skipped: optionalTexts,
  deployments: z.array(deploymentSchema),
});
export type GitStatus = ValueOf<typeof statusSchema>;

const reportSchema = z.object({
  source: text,
  url: text,
  project: text,
  deployment: deploymentSchema,
  /** The end of the log of the try that began at `beganMs`, and the number of characters before that end. */
  log: z.object({ beganMs: number, offset: number, text }),
});
export type GitReport = ValueOf<typeof reportSchema>;

const reader =
  <T>(schema: z.ZodMiniType<T, T>) =>
  (object: ConfigMap | undefined): T | undefined => {
    try {
      const value: unknown = JSON.parse(object?.data?.['json'] ?? 'null');
      return z.validate(schema, value) ? value : undefined;
    } catch {
      return undefined;
    }
  };

/** An object that is missing or malformed has no settings and no report, and an empty status. */
export const settingsIn: (object: ConfigMap | undefined) => GitSettings | undefined = reader(settingsSchema);

export function reportIn(object: ConfigMap | undefined): GitReport | undefined {
  const report = reader(reportSchema)(object);
  // A restored copy of a namespace is not deployed from Git.
  return report?.deployment.namespace === object?.metadata.namespace ? report : undefined;
}

export const statusIn = (object: ConfigMap | undefined): GitStatus =>
  reader(statusSchema)(object) ?? { sync: 0, deployments: [] };

export const dataOf = (value: GitSettings | GitStatus | GitReport) => ({ json: JSON.stringify(value) });
export const shortCommit = (commit: string): string => commit.slice(0, 8);

export const pinText = (ref: string): string => (ref.startsWith(TAGS) ? ref.slice(TAGS.length) : shortCommit(ref));

/** Asks the runner to look now, and to try again what has failed. */
export const requested = (settings: GitSettings, sync: Partial<GitSettings['sync']> = {}): GitSettings => ({
  ...settings,
  sync: { ...sync, number: settings.sync.number + 1 },
});

export const slotsOf = (source: string, { previews }: GitSettings): string[] =>
  Array.from({ length: previews?.slots ?? 0 }, (_, index) => `${source}-${index + 1}`);
