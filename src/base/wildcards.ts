/**
 * Whether a text matches a pattern in which `*` stands for any characters, and `anyOne` for one. Only the last `*` is
 * ever retried, so the time is at most the product of both lengths.
 */
export function matchesWildcard(pattern: string, text: string, anyOne?: '?'): boolean {
  let [at, next] = [0, 0];
  let star: { readonly next: number; at: number } | undefined;
  while (at < text.length) {
    if (pattern[next] === '*') star = { next: ++next, at };
    else if (pattern[next] === text[at] || (anyOne && pattern[next] === anyOne)) [at, next] = [at + 1, next + 1];
    else if (star) [at, next] = [++star.at, star.next];
    else return false;
  }
  return /^\**$/.test(pattern.slice(next));
}
