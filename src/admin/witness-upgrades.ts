/**
 * The upgrade route of a witness, which serves no API: a full peer passes the request on in a mesh stream. The stream
 * has a line of JSON in each direction, and an archive may follow the request's line.
 */
import { Readable, type Duplex } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { ApiError, badRequest } from '../api/errors.js';
import { LeadingLines } from '../base/leading-lines.js';
import { subscription, type Service } from '../base/lifecycle.js';
import { errorText } from '../base/log.js';
import type { PeerMesh } from '../p2p/peer-mesh.js';

const PROTOCOL = 'upgrade';
const MAX_LINE_BYTES = 64 * 1024;

/** Without `sha256` it asks for the state. */
interface Request {
  readonly sha256?: string;
}

export interface WitnessAnswer {
  readonly status: number;
  readonly body: unknown;
}

const lineOf = (value: unknown) => `${JSON.stringify(value)}\n`;

/** Rejects if the witness is not connected, or takes no such requests. */
export async function askWitness(
  mesh: Pick<PeerMesh, 'openStream'>,
  id: string,
  archive?: { readonly sha256: string; readonly content: Readable },
): Promise<WitnessAnswer> {
  const stream = await mesh.openStream(id, PROTOCOL);
  try {
    const answer = new LeadingLines(stream, MAX_LINE_BYTES).line();
    stream.write(lineOf(archive ? { sha256: archive.sha256 } : {}));
    // A witness that refuses the archive says why, and reads no more of it.
    pipeline(archive?.content ?? [], stream).catch(() => undefined);
    const { status, body } = JSON.parse(await answer) as Partial<WitnessAnswer>;
    return { status: status === 200 ? 200 : 400, body };
  } finally {
    stream.destroy();
  }
}

async function answer(stream: Duplex): Promise<WitnessAnswer> {
  try {
    const lines = new LeadingLines(
      { [Symbol.asyncIterator]: () => stream.iterator({ destroyOnReturn: false }) },
      MAX_LINE_BYTES,
    );
    const { sha256: hash } = JSON.parse(await lines.line()) as Request;
    const { ownUpgrades: upgrades } = await import('./upgrades.js');
    const body = await (hash === undefined
      ? upgrades.state()
      : upgrades.take(Readable.from(lines.rest()), { hash, from: undefined }));
    return { status: 200, body };
  } catch (error) {
    const refusal = error instanceof ApiError ? error : badRequest(errorText(error));
    return { status: refusal.code, body: refusal.toStatus() };
  }
}

/** The archive will run as root, so only a full peer may send one. */
export const witnessUpgrades = (mesh: Pick<PeerMesh, 'peers' | 'onStream'>): Service =>
  subscription('upgrades', () =>
    mesh.onStream(PROTOCOL, (from, stream) => {
      stream.on('error', () => undefined);
      if (!mesh.peers().some(({ id, witness }) => id === from && !witness)) return void stream.destroy();
      void answer(stream).then((result) => stream.end(lineOf(result)));
    }),
  );
