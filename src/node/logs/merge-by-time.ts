/** Sequences that are ordered by time, read no faster than their consumer takes them. */
/** Merges several sequences that are each ordered by time into one. */
export async function* mergeByTime<T extends { readonly time: string }>(
  sources: readonly AsyncIterable<T>[],
): AsyncGenerator<T> {
  const iterators = sources.map((source) => source[Symbol.asyncIterator]());
  let heads: { readonly iterator: AsyncIterator<T>; value: T }[] = [];
  try {
    for (const iterator of iterators) {
      const { done, value } = await iterator.next();
      if (done !== true) heads.push({ iterator, value });
    }
    while (heads.length > 0) {
      let [first] = heads;
      let nextTime: string | undefined;
      for (const head of heads.slice(1)) {
        if (first && head.value.time < first.value.time) {
          nextTime = first.value.time;
          first = head;
        } else if (nextTime === undefined || head.value.time < nextTime) nextTime = head.value.time;
      }
      // Most often several of one come in a row.
      while (first && (nextTime === undefined || first.value.time <= nextTime)) {
        yield first.value;
        const { done, value } = await first.iterator.next();
        if (done === true) {
          const ended = first;
          heads = heads.filter((head) => head !== ended);
          first = undefined;
        } else first.value = value;
      }
    }
  } finally {
    for (const iterator of iterators) await iterator.return?.();
  }
}

/** Characters that {@link lastOf} holds. A line can have a million, so a count alone does not bound memory. */
export const MAX_TAIL_CHARS = 16 * 1024 * 1024;

/** The last `count` lines, as far as they fit in {@link MAX_TAIL_CHARS}; without a count, all of them. */
export async function* lastOf(source: AsyncIterable<string>, count: number | undefined): AsyncGenerator<string> {
  if (count === undefined) {
    yield* source;
    return;
  }
  let kept: string[] = [];
  let first = 0;
  let chars = 0;
  for await (const line of source) {
    kept.push(line);
    chars += line.length;
    while (kept.length - first > count || chars > MAX_TAIL_CHARS) {
      chars -= kept[first]?.length ?? 0;
      kept[first++] = '';
    }
    if (first > kept.length / 2) [kept, first] = [kept.slice(first), 0];
  }
  yield* kept.slice(first);
}
