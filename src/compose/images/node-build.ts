/** Has a node build an image, and pushes that to the cluster's registry. `skein up` and the Git runner both use it. */
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { stripVTControlCharacters } from 'node:util';
import * as z from 'zod/mini';
import { EAGERLY, poll } from '../../base/poll.js';
import { matching } from '../../api/node-calls/fields.js';
import type { Repository } from '../../api/registry/names.js';
import { REGISTRY_ROOT } from '../../api/registry/paths.js';
import {
  BUILD_LABEL,
  BUILDS_PREFIX,
  MAX_BUILD_LINE_BYTES,
  type BuildMessage,
  type BuildRequest,
} from '../../api/skein/builds.js';
import type { GitSettings } from '../../api/skein/git-sources.js';
import { selfContainer } from '../../api/skein/self-image.js';
import type { Pod } from '../../api/types/core-v1.js';
import type { Clock } from '../../base/clock.js';
import { LeadingLines } from '../../base/leading-lines.js';
import { safeSuffix, systemRandom } from '../../base/random.js';
import { tarOf } from '../../base/tar.js';
import type { HttpConnection } from '../../client/http-connection.js';
import type { BuildPlan } from '../build/plan.js';
import { type ProjectClient } from '../deploy/project-client.js';
import { DeployError } from '../deploy/environment.js';
import type { KnownLayers } from './archive.js';
import { pushImage, type Pushed, type PushTarget } from './push.js';

const START_MS = 120_000;
/** A node's first build waits for its image `skein/self`, which takes minutes on a slow machine. */
const CREATION_MS = 900_000;
/** The node sends something every 15 s. */
const SILENCE_MS = 120_000;

const manifestSchema = z.object({
  config: z.object({ digest: matching(/^sha256:\w+$/) }),
  layers: z.array(z.object({ mediaType: matching(/^application\/vnd\.oci\./), digest: z.string(), size: z.number() })),
});
const configSchema = z.object({ rootfs: z.object({ diff_ids: z.array(z.string()) }) });

export type Builder = NonNullable<GitSettings['build']>;

/** Another try would fail again. */
export class BuildFailed extends DeployError {}

export interface BuildDeps {
  readonly connection: HttpConnection;
  readonly clock: Clock;
  readonly log: (text: string) => void;
  /** With this, the image passes through this process, which awaits it and then pushes. Otherwise a peer pushes. */
  readonly confirm?: () => Promise<void>;
  readonly check?: PushTarget['check'] | undefined;
}

/** This pod only waits. It reserves the build's memory, and lends it its network and its pull secrets. */
export function holderOf(namespace: string, { node, memoryBytes, timeoutMs }: Builder, labels = {}): Pod {
  const wait = `Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ${timeoutMs + START_MS})`;
  const memory = String(memoryBytes);
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { namespace, name: `build-${safeSuffix(systemRandom, 8)}`, labels: { [BUILD_LABEL]: 'true', ...labels } },
    spec: {
      nodeName: node,
      restartPolicy: 'Never',
      terminationGracePeriodSeconds: 0,
      automountServiceAccountToken: false,
      containers: [
        { ...selfContainer('build', ['-e', wait]), resources: { requests: { memory }, limits: { memory } } },
      ],
    },
  };
}

export async function untilRunning(client: ProjectClient, clock: Clock, pod: Pod): Promise<void> {
  const untilMs = clock.monotonicMs() + CREATION_MS;
  await poll(clock, EAGERLY, START_MS, async (isLate) => {
    const { phase, message, containerStatuses } = ((await client.find(pod)) as Pod | undefined)?.status ?? {};
    if (phase === 'Running') return true;
    const { waiting } = containerStatuses?.[0]?.state ?? {};
    const isUnderWay = waiting?.reason === 'ContainerCreating' && !waiting.message && clock.monotonicMs() < untilMs;
    if (phase === 'Pending' && (isUnderWay || !isLate())) return undefined;
    throw new Error(message ?? waiting?.message ?? 'the pod of the build does not start');
  });
}

/** The layers of the last build. They only save a transfer, so there are none if it cannot be read. */
export async function knownLayersOf(connection: HttpConnection, { path }: Repository): Promise<KnownLayers> {
  const read = async (name: string) =>
    JSON.parse(await text(await connection.stream({ path: `${REGISTRY_ROOT}${path}/${name}` }))) as unknown;
  try {
    const manifest = await read('manifests/latest');
    if (!z.validate(manifestSchema, manifest)) return new Map();
    const config = await read(`blobs/${manifest.config.digest}`);
    const ids = z.validate(configSchema, config) ? config.rootfs.diff_ids : [];
    const layers = ids.length === manifest.layers.length ? manifest.layers : [];
    return new Map(layers.map((layer, index) => [ids[index] ?? '', layer]));
  } catch {
    return new Map();
  }
}

export async function buildBeside(
  { connection, clock, log, confirm, check }: BuildDeps,
  { node, diskBytes, timeoutMs, pod }: Builder & { readonly pod: Pod },
  repository: Repository,
  plan: BuildPlan,
): Promise<Pushed> {
  // Git has no file times. Web servers make ETags of them, and compilers look at them, so they must move on.
  const mtime = new Date(clock.nowMs());
  const known = await knownLayersOf(connection, repository);
  async function* body() {
    const request: BuildRequest = { ...plan.options, diskBytes, timeoutMs, knownLayers: [...known.keys()] };
    yield Buffer.from(`${JSON.stringify(request)}\n`);
    yield* tarOf(plan.context.map((entry) => ({ mtime, ...entry })));
  }
  const answer = await connection.stream({
    method: 'POST',
    path: BUILDS_PREFIX + node,
    query: {
      namespace: repository.namespace,
      pod: pod.metadata.name,
      ...(!confirm && { repository: repository.path, diskBytes }),
    },
    contentType: 'application/octet-stream',
    body: Readable.from(body()),
    timeoutMs: timeoutMs + SILENCE_MS,
  });
  const expect = (ms: number) => clock.timer(ms, () => answer.destroy(new Error('it has stopped answering')));
  try {
    const lines = new LeadingLines(answer, MAX_BUILD_LINE_BYTES);
    const next = async () => JSON.parse(await lines.line().finally(expect(SILENCE_MS))) as BuildMessage;
    for (let message = await next(); !message.isBuilt; message = await next()) {
      if (message.error !== undefined)
        throw new BuildFailed(`${plan.service}: the build failed: ${stripVTControlCharacters(message.error)}`);
      if (message.pushed) {
        check?.(message.pushed.architecture);
        return message.pushed;
      }
      log(stripVTControlCharacters(message.log ?? ''));
    }
    await confirm?.();
    const target = { repository, tag: 'latest', isBuilt: true, log, ...(check && { check }) };
    const pushed = pushImage(connection, { archive: Readable.from(lines.rest()), known }, target, { env: {} });
    return await pushed.finally(expect(timeoutMs));
  } finally {
    answer.destroy();
  }
}
