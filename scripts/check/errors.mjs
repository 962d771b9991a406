// Code that keeps data discards no error unseen: a failed read must not pass for a missing file. A handler names the codes
// that it expects (src/base/expected-errors.ts) or logs. Otherwise the line before or after says `// error-exempt: <why>`.
const FOLDERS = ['src/store/', 'src/volumes/', 'src/features/backups/'];

/** Handlers that do not take the error: of `try`, of `catch`, and the second one of `then`. */
const BLIND = /\bcatch\s*\{|(?:\.catch\(|\.then\(\s*\([^()]*\) => [^\n]*,)\s*(?:async )?\((?:_\w*(?:: \w+)?)?\) =>/g;

export function errorProblems(file, text) {
  if (!FOLDERS.some((folder) => file.startsWith(folder))) return [];
  const lines = text.split('\n');
  return [...text.matchAll(BLIND)].flatMap(({ index }) => {
    const line = text.slice(0, index).split('\n').length;
    const isExempt = [lines[line - 2], lines[line]].some((one) => /\/\/ error-exempt: \S/.test(one ?? ''));
    return isExempt ? [] : [`${file}:${line}: name the expected code or log the error (see scripts/check/errors.mjs)`];
  });
}
