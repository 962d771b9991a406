/**
 * A build on a node (ADR 82). The request's body is one line with the options as JSON, and then the context as a tar
 * archive. The answer is lines of JSON; after `isBuilt` comes the image, as `docker save` writes it. With
 * `?repository=`, the peer pushes that to the cluster's registry instead, and ends with `pushed`.
 */
import * as z from 'zod/mini';
import { bytesText } from '../../base/bytes-text.js';
import { flag, number, optionalText, text, texts, type ValuesOf } from '../node-calls/fields.js';

/** Followed by the node's name. `?namespace=&pod=` name the running pod whose network and cgroup the build gets. */
export const BUILDS_PREFIX = '/skein/v1/builds/';
/** The right to build on a node is `create` on this subresource of it. */
export const BUILD_SUBRESOURCE = 'build';
/** On the pod that a build runs beside. */
export const BUILD_LABEL = 'skein.dev/build';
/** The name of the context's first entry, which is the Dockerfile. */
export const DOCKERFILE = '.dockerfile.skein';
/** The context's directory with the additional contexts, each under its index. */
export const CONTEXTS = '.contexts.skein';
/** An additional context that is an image starts with this. */
export const IMAGE_CONTEXT = 'docker-image://';
export const MAX_BUILD_LINE_BYTES = 2 ** 20;
export const MAX_DOCKERFILE_BYTES = 2 ** 20;
export const MAX_BUILD_MS = 6 * 3_600_000;
export const MAX_CONTEXT_BYTES = 384 * 2 ** 20;
export const DEFAULT_BUILD_LIMITS = { memoryBytes: 2 * 2 ** 30, diskBytes: 10 * 2 ** 30, timeoutMs: 30 * 60_000 };
/** On the ServiceAccount of a grant: its {@link BuildLimits} as JSON. */
export const BUILD_LIMITS = 'access.skein.dev/build-limits';

export type BuildLimits = typeof DEFAULT_BUILD_LIMITS;

/** What the peer that has authorized a build tells the node. */
export interface BuildRights {
  /** Absent for a caller who chooses them. */
  readonly limits?: BuildLimits | undefined;
}

const limitsSchema = z.object({ memoryBytes: number, diskBytes: number, timeoutMs: number });
const rightsSchema = z.object({ limits: z.optional(limitsSchema) });

function parsed<T>(json: string | undefined, schema: z.ZodMiniType<T, T>): T | undefined {
  try {
    const value: unknown = JSON.parse(json ?? '');
    return z.validate(schema, value) ? value : undefined;
  } catch {
    return undefined;
  }
}

export const buildLimitsIn = (json: string | undefined): BuildLimits =>
  parsed(json, limitsSchema) ?? DEFAULT_BUILD_LIMITS;

export const buildRightsIn = (json: string | undefined): BuildRights =>
  parsed(json, rightsSchema) ?? { limits: DEFAULT_BUILD_LIMITS };

/** Why a build with the `wanted` limits is refused, if it is. */
export function excessOf(wanted: BuildLimits, { limits }: BuildRights): string | undefined {
  if (!limits) return undefined;
  const all = [
    ['memoryBytes', 'memory', bytesText(limits.memoryBytes)],
    ['diskBytes', 'disk', bytesText(limits.diskBytes)],
    ['timeoutMs', 'timeout', `${limits.timeoutMs / 1_000} s`],
  ] as const;
  const [, flagName, most] = all.find(([key]) => wanted[key] > limits[key]) ?? [];
  if (!flagName) return undefined;
  return `--build-${flagName} may be at most ${most}; an administrator raises that with skein access grant --replace --build-${flagName}`;
}

const pairs = z.array(z.object({ name: text, value: text }));
const OPTIONS = {
  args: pairs,
  labels: pairs,
  target: optionalText,
  platform: optionalText,
  noCache: flag,
  pull: flag,
  isOffline: flag,
  /** The values are in Base64. */
  secrets: z.optional(pairs),
  /** The value is empty for a directory. */
  contexts: z.optional(pairs),
  /** Each is `NAME:ADDRESS`. */
  hosts: z.optional(texts),
};
const REQUEST = {
  ...OPTIONS,
  diskBytes: number,
  timeoutMs: number,
  /** The diff IDs of layers that the node may leave out of the image. */
  knownLayers: z.optional(texts),
};

export type BuildOptions = ValuesOf<typeof OPTIONS>;
export type BuildRequest = ValuesOf<typeof REQUEST>;
const requestSchema = z.object(REQUEST);
export const isBuildRequest = (value: unknown): value is BuildRequest => z.validate(requestSchema, value);

/** An empty message shows that the build goes on. */
export interface BuildMessage {
  readonly log?: string;
  readonly error?: string;
  readonly isBuilt?: true;
  readonly pushed?: Pushed;
}

export interface Pushed {
  /** What a pod names to get exactly this image. */
  readonly image: string;
  /** The CPU that it is for, if it says so. */
  readonly architecture: string | undefined;
  readonly blobs: number;
  readonly sentBlobs: number;
  readonly sentBytes: number;
}
