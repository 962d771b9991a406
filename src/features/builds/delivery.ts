/**
 * Pushes a built image to the cluster's registry as the build's user, so that it does not pass through the client.
 * The archive is that user's input: its files get numbers for names, and together at most the build's disk limit.
 */
import { mkdir, rm } from 'node:fs/promises';
import { Readable } from 'node:stream';
import type { Repository } from '../../api/registry/names.js';
import { MAX_BUILD_LINE_BYTES, type BuildMessage } from '../../api/skein/builds.js';
import type { Clock } from '../../base/clock.js';
import { LeadingLines } from '../../base/leading-lines.js';
import { errorText } from '../../base/log.js';
import type { HttpClient } from '../../client/http-client.js';
import { knownLayersOf } from '../../compose/images/node-build.js';
import { pushImage } from '../../compose/images/push.js';

const PROGRESS_MS = 5_000;

export interface Delivery {
  readonly clock: Clock;
  /** Acts as the user. */
  readonly http: HttpClient;
  readonly repository: Repository;
  readonly maxBytes: number;
  readonly scratch: string;
}

const emptied = new Map<string, Promise<unknown>>();
/** An agent that was killed has left its files. */
const emptyOnce = (directory: string) =>
  emptied.getOrInsertComputed(directory, () => rm(directory, { recursive: true, force: true }));

/** Yields the node's lines, and in place of the image those about its push. */
export async function* delivered(answer: Readable, { clock, http, repository, maxBytes, scratch }: Delivery) {
  const lineOf = (message: BuildMessage) => `${JSON.stringify(message)}\n`;
  const known = await knownLayersOf(http.connection, repository);
  const lines = new LeadingLines(answer, MAX_BUILD_LINE_BYTES);
  for (;;) {
    const { log, error, isBuilt } = JSON.parse(await lines.line()) as BuildMessage;
    if (isBuilt) break;
    yield lineOf({ ...(log !== undefined && { log }), ...(error !== undefined && { error }) });
    if (error !== undefined) return;
  }
  const said = new Readable({ objectMode: true, read: () => undefined });
  const say = (message: BuildMessage) => void said.push(lineOf(message));
  const beganMs = clock.monotonicMs();
  const stop = clock.interval(PROGRESS_MS, () =>
    say({ log: `Still storing the image after ${Math.round((clock.monotonicMs() - beganMs) / 1_000)} s\n` }),
  );
  async function push(): Promise<BuildMessage> {
    await emptyOnce(scratch);
    await mkdir(scratch, { recursive: true, mode: 0o700 });
    const source = { archive: Readable.from(lines.rest()), known, maxBytes };
    const target = { repository, tag: 'latest', isBuilt: true, log: (log: string) => say({ log }) };
    return { pushed: await pushImage(http.connection, source, target, { env: {}, scratch }) };
  }
  void push()
    .then(say, (error: unknown) => say({ error: `its image cannot be stored: ${errorText(error)}` }))
    .finally(() => {
      stop();
      said.push(null);
    });
  yield* said;
}
