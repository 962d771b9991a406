/**
 * A build on a node's Docker Engine (ADR 78). The request's body is one line with the options as JSON, and then the
 * context as a tar archive. The answer is lines of JSON; after `isBuilt` comes the image, as `docker save` writes it.
 */
import { flag, listOf, number, optional, record, text, type ValuesOf } from '../node-calls/shapes.js';

/** Followed by the node's name. `?namespace=&pod=` name the running pod whose network and cgroup the build gets. */
export const BUILDS_PREFIX = '/skein/v1/builds/';
/** The right to build on a node is `create` on this subresource of it. */
export const BUILD_SUBRESOURCE = 'build';
/** The name of the Dockerfile in the context. */
export const DOCKERFILE = '.dockerfile.skein';
export const MAX_BUILD_LINE_BYTES = 2 ** 20;
export const MAX_BUILD_MS = 6 * 3_600_000;

const pairs = listOf(record({ name: text, value: text }));
const OPTIONS = {
  args: pairs,
  labels: pairs,
  target: optional(text),
  platform: optional(text),
  noCache: flag,
  pull: flag,
  isOffline: flag,
};
const REQUEST = { ...OPTIONS, diskBytes: number, timeoutMs: number };

export type BuildOptions = ValuesOf<typeof OPTIONS>;
export type BuildRequest = ValuesOf<typeof REQUEST>;
export const isBuildRequest = record(REQUEST);

/** An empty message shows that the build goes on. */
export interface BuildMessage {
  readonly log?: string;
  readonly error?: string;
  readonly isBuilt?: true;
}
