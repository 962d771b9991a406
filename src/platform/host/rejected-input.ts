/**
 * Finds by bisection the items that make a program refuse its whole input. `refusal` tries some items and returns the
 * program's complaint. The result is empty when no single item is at fault: the program takes all of them, or refuses
 * even none.
 */
export async function findRejected<T>(
  items: readonly T[],
  refusal: (some: readonly T[]) => Promise<string | undefined>,
): Promise<ReadonlyMap<T, string>> {
  const rejected = new Map<T, string>();
  const search = async (some: readonly T[]): Promise<void> => {
    const complaint = some.length === 0 ? undefined : await refusal(some);
    if (complaint === undefined) return;
    if (some.length === 1) rejected.set(some[0] as T, complaint);
    else for (const half of [some.slice(0, some.length >> 1), some.slice(some.length >> 1)]) await search(half);
  };
  if ((await refusal([])) === undefined) await search(items);
  return rejected;
}

/** A program's complaint for an Event: on one line, and short. */
export const complaintOf = (stderr: string): string => stderr.trim().slice(0, 300).replace(/\s+/g, ' ');
