/** `--until`, which no server knows: lines come in the order of time, so the client stops reading. */
import type { LogLine } from './merged-logs.js';

/** Yields the lines up to this time, or only the last of them. Notices about nodes always pass. */
export async function* linesUntil(
  batches: AsyncIterable<readonly LogLine[]>,
  untilMs: number,
  tailLines?: number,
): AsyncGenerator<LogLine[]> {
  const isNotice = ({ missingNode }: LogLine) => missingNode !== undefined;
  let tail: LogLine[] = [];
  for await (const batch of batches) {
    const lines = batch.filter((line) => isNotice(line) || !(Date.parse(line.time) > untilMs));
    yield tailLines === undefined ? lines : lines.filter(isNotice);
    if (tailLines) tail = [...tail, ...lines.filter((line) => !isNotice(line))].slice(-tailLines);
    if (lines.length < batch.length) break;
  }
  yield tail;
}
