/**
 * The objects through which `skein git`, its runner, the list of problems and the dashboard talk (ADR 78). A runner is
 * upgraded after its readers, so fields may only be added, and must be optional.
 */
import { flag, listOf, matching, number, optional, record, text, type Shape } from '../node-calls/shapes.js';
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

type Of<S> = S extends Shape<infer T> ? T : never;
const texts = optional(listOf(text));

const isSettings = record({
  url: text,
  /** If absent, the default branch that the runner has found first. */
  branch: optional(text),
  paths: listOf(text),
  files: texts,
  profiles: texts,
  storageClass: optional(text),
  intervalMs: number,
  timeoutMs: number,
  /** The fingerprint of the SSH server's key. */
  hostKey: optional(text),
  ca: optional(text),
  username: optional(text),
  statusUrl: optional(text),
  isPrivileged: optional(flag),
  /** The paths of the machines that its projects may mount, as `PATH` or `PATH:ro`. */
  allowedPaths: texts,
  /** Patterns of the paths of files that are not decrypted. */
  keptEncrypted: texts,
  isPaused: optional(flag),
  build: optional(record({ node: text, memoryBytes: number, diskBytes: number, timeoutMs: number })),
  previews: optional(record({ pattern: text, slots: number, domain: text, keepMs: number })),
  /** The projects that the user has admitted. */
  projects: listOf(record({ directory: text, name: text })),
  /** The projects that run a commit or tag in place of the branch. `ref` is an id, or the whole name of a tag. */
  pins: optional(listOf(record({ namespace: text, ref: text }))),
  /**
   * The user's last request to look now. `accepted` has the hashes of accepted warnings, and `forced` the namespaces
   * to deploy in any case. With `pulls`, tags are pulled again where `pull_policy` asks for that.
   */
  sync: record({ number, isForced: optional(flag), accepted: texts, forced: texts, pulls: optional(flag) }),
});
export type GitSettings = Of<typeof isSettings>;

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

const isDeployment = record({
  namespace: text,
  branch: text,
  commit: text,
  subject: text,
  result: matching(/^[A-Za-z]{1,20}$/) as Shape<GitResult>,
  message: optional(text),
  /** When the first try of these files began. */
  sinceMs: number,
  /** The number of the request that it has answered. */
  sync: number,
  /** A keyed hash of all that the project has read. */
  digest: optional(text),
  /** The hashes of the warnings that were accepted, and of those that wait for it. */
  accepted: texts,
  pending: texts,
  built: optional(listOf(record({ service: text, digest: text, image: text }))),
  urls: texts,
  /** For a preview: its part of the host names, the branch's last commit, and since when the branch is gone. */
  slug: optional(text),
  head: optional(text),
  missingSinceMs: optional(number),
  pin: optional(text),
  /** A service has `pull_policy: always`. */
  pulls: optional(flag),
  /** The services that it has not touched. */
  left: texts,
  /** The earlier deployments, newest first. */
  history: optional(listOf(record({ commit: text, subject: text, result: text, sinceMs: number }))),
});
export type GitDeployment = Of<typeof isDeployment>;

/** The ports at localhost and the shared networks of a project. */
const isNeeds = record({ ports: listOf(number), networks: listOf(record({ name: text, isInternal: flag })) });
export type GitNeeds = Of<typeof isNeeds>;

const isFound = record({
  directory: text,
  name: optional(text),
  needs: optional(isNeeds),
  error: optional(text),
  /** With an error: the name under which the project looks for its variables. */
  expected: optional(text),
});

const isStatus = record({
  /** See `RUNNER_ANNOUNCEMENT`. */
  level: optional(number),
  /** The branch that is deployed, and its commit at the last complete run. */
  branch: optional(text),
  commit: optional(text),
  /** The number of the last request that is answered. */
  sync: number,
  /** A hash of the branches of the last complete run. */
  seen: optional(text),
  dueMs: optional(number),
  /** Why the repository cannot be read. `hostKey` is the fingerprint that an unknown server has shown. */
  failure: optional(record({ reason: text, message: text, sinceMs: number, hostKey: optional(text) })),
  /** The directories that have a Compose file, each with its project's name or why that cannot be read. */
  found: optional(listOf(isFound)),
  /** What is left out: directories that are not admitted, or branches without a free slot. */
  skipped: texts,
  deployments: listOf(isDeployment),
});
export type GitStatus = Of<typeof isStatus>;

const isReport = record({
  source: text,
  url: text,
  project: text,
  deployment: isDeployment,
  /** The end of the log of the try that began at `beganMs`, and the number of characters before that end. */
  log: record({ beganMs: number, offset: number, text }),
});
export type GitReport = Of<typeof isReport>;

const reader =
  <T>(isValid: Shape<T>) =>
  (object: ConfigMap | undefined): T | undefined => {
    try {
      const value: unknown = JSON.parse(object?.data?.['json'] ?? 'null');
      return isValid(value) ? value : undefined;
    } catch {
      return undefined;
    }
  };

/** An object that is missing or malformed has no settings and no report, and an empty status. */
export const settingsIn = reader(isSettings);

export function reportIn(object: ConfigMap | undefined): GitReport | undefined {
  const report = reader(isReport)(object);
  // A restored copy of a namespace is not deployed from Git.
  return report?.deployment.namespace === object?.metadata.namespace ? report : undefined;
}

export const statusIn = (object: ConfigMap | undefined): GitStatus =>
  reader(isStatus)(object) ?? { sync: 0, deployments: [] };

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
