/** Copies one directory into its place in a claim, and compares what has arrived with what was read. */
import type { ImportRequest, ImportResults, TreeDigest } from '../../../api/storage/imports.js';
import type { Bytes } from '../../../platform/host/piped-command.js';
import { archiveOf, digestOf } from '../../../volumes/imports/tree-digest.js';
import type { Exchange, Send } from './channel.js';
import type { Part } from './plan.js';

/** Runs the import command on the machine of the request's claim. */
export type Ask = <A extends keyof ImportResults>(
  request: ImportRequest<A>,
  options?: Exchange,
) => Promise<ImportResults[A]>;

export interface Transferred {
  readonly isEqual: boolean;
  /** What the machine could not keep. */
  readonly notes: readonly string[];
}

export type OnProgress = (step: 'copying' | 'reading' | 'verifying', bytes: number) => void;

async function* passed(content: Bytes, send: Send): Bytes {
  for await (const chunk of content) {
    await send(chunk);
    yield chunk;
  }
}

function readSource({ directory, hidden }: Part, onChunk: (chunk: Uint8Array, total: number) => unknown) {
  const archive = archiveOf(directory, { hidden, keepsAccessTimes: process.getuid?.() === 0 });
  let total = 0;
  const take = async (chunk: Uint8Array) => {
    await onChunk(chunk, (total += chunk.length));
  };
  return digestOf(passed(archive, take), hidden);
}

export const digestAt = (
  ask: Ask,
  claim: string,
  { path, hidden }: Part,
  onProgress: OnProgress,
): Promise<TreeDigest> =>
  ask({ action: 'digest', claim, path, hidden }, { onProgress: (bytes) => onProgress('verifying', bytes) });

/** Whether the files that an earlier run has copied, and that have the digest `present`, equal the source. */
export async function isCopyOf(part: Part, present: TreeDigest, onProgress: OnProgress): Promise<boolean> {
  const source = await readSource(part, (_, total) => onProgress('reading', total));
  return source.contents === present.contents && source.attributes === present.attributes;
}

export async function transfer(ask: Ask, claim: string, part: Part, onProgress: OnProgress): Promise<Transferred> {
  let source: TreeDigest | undefined;
  const input = async (send: Send) => {
    source = await readSource(part, (chunk, total) => send(chunk).then(() => onProgress('copying', total)));
  };
  const { notes } = await ask({ action: 'load', claim, path: part.path }, { input });
  const copy = await digestAt(ask, claim, part, onProgress);
  const lacksAttributes = notes.some((note) => note.includes('cannot set'));
  return {
    notes,
    isEqual: copy.contents === source?.contents && (lacksAttributes || copy.attributes === source.attributes),
  };
}
