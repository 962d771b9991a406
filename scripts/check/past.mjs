// Only the migrations and one file, which each release empties, know that there were other releases (ADR 20).

const ALLOWED = /^src\/(?:migrations\/|api\/previous-release\.ts$)/;

const MENTION =
  /\b(?:earlier|older|previous|old) (?:releases?|builds?|peers?)\b|(?<![\d./"'])0\.[1-9]\.0(?![.\d/"'])/gi;

export function pastProblems(file, text) {
  if (ALLOWED.test(file)) return [];
  return [...text.matchAll(MENTION)].map(
    ({ index, 0: words }) =>
      `${file}:${text.slice(0, index).split('\n').length}: "${words}": migrate the data, or ask src/api/previous-release.ts`,
  );
}
