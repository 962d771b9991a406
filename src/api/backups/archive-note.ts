/**
 * What a node learns while it reads a plain directory, when the headers of its answer have been sent. The note is one
 * block behind the end mark of the tar archive, where every reader of tar ignores it. Pure.
 */
import { isRecord } from '../../base/is-record.js';
import { oneLine } from '../problems/text.js';
import type { ArchiveNote } from './resources.js';

const BLOCK = 512;
const MARK = 'skein-note:';
/** A character takes up to three bytes. */
const MAX_REASON = 120;

export function noteFrom(value: unknown): ArchiveNote | undefined {
  if (!isRecord(value)) return undefined;
  const { wasBusy, torn, hasMounts } = value;
  const reason = typeof torn === 'string' ? oneLine(torn, MAX_REASON) : undefined;
  return { wasBusy: wasBusy === true, torn: reason, hasMounts: hasMounts === true };
}

export function noteBlock(note: ArchiveNote): Buffer {
  const block = Buffer.alloc(BLOCK, ' ');
  block.write(MARK + JSON.stringify(noteFrom(note)));
  return block;
}

export function noteWarning(note: ArchiveNote | undefined): string | undefined {
  if (note?.torn !== undefined)
    return `its files changed while they were saved, so a database in them may be corrupt (${note.torn})`;
  return note?.hasMounts ? 'the file systems that are mounted inside it were not saved' : undefined;
}

/** Keeps the last block of an archive that passes through it. */
export class NoteReader {
  private tail: Buffer = Buffer.alloc(0);

  async *read(content: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const chunk of content) {
      this.tail = Buffer.concat([this.tail, chunk.subarray(-BLOCK)]).subarray(-BLOCK);
      yield chunk;
    }
  }

  /** Undefined for an archive without a note, such as that of a snapshot. */
  note(): ArchiveNote | undefined {
    const text = this.tail.toString();
    if (!text.startsWith(MARK)) return undefined;
    try {
      return noteFrom(JSON.parse(text.slice(MARK.length)));
    } catch {
      // error-exempt: the result reports it.
      return { wasBusy: true, torn: "the node's note about them is malformed", hasMounts: false };
    }
  }
}
