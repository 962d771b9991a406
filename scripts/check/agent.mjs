// src/agent is configuration and the ordered list of parts and features; it decides nothing (ADR 54). These rules refuse
// the ways in which policy has come back into it.

const MAX_FILES = 32;
/** Counted without the schema of the settings, which grows with every setting, and its loader. */
const MAX_LINES = 2_500;
const SCHEMA = 'src/agent/config.ts';
const LOADER = 'src/agent/config-loader.ts';

/** @type {[RegExp, string][]} */
const FORBIDDEN = [
  [/^\s*(?:export )?(?:abstract )?class \w+(?! extends Error\b)\b/, 'a class'],
  [/\bnew Controller\b|\.addHandler\(/, 'a controller'],
  [/\b(?:client|replica|store)\.(?:create|update|updateStatus|patch|delete|write)[<(]/, 'a write'],
  [/\.(?:timer|interval|sleep)\(/, 'a timer'],
  [/\bnew ApiError\b|\b(?:badRequest|forbidden|conflict|unauthorized)\(/, 'the refusal of a request'],
  [/\boverriding\(/, 'a wrapper of the runtime'],
  [/'node:(?:fs|fs\/promises|net|tls|dgram|http2?|child_process)'/, 'files, sockets or programs'],
];

/** `files` maps the paths in src/agent to their text. */
export function agentProblems(files) {
  const problems = [];
  let count = 0;
  for (const [file, text] of files) {
    if (file.slice('src/agent/'.length).includes('/')) problems.push(`${file}: src/agent has no subfolders`);
    const lines = text.trimEnd().split('\n');
    if (file !== SCHEMA && file !== LOADER) count += lines.length;
    for (const [i, line] of lines.entries()) {
      if (/^\s*(?:\/?\*|\/\/)/.test(line)) continue;
      // The schema validates addresses, and the loader reads the configuration file.
      if ((file === SCHEMA && line.includes("'node:net'")) || (file === LOADER && line.includes("'node:fs'"))) continue;
      const what = FORBIDDEN.find(([pattern]) => pattern.test(line))?.[1];
      if (what) problems.push(`${file}:${i + 1}: ${what}: move it to the part or feature that it belongs to`);
    }
  }
  if (files.size > MAX_FILES) problems.push(`src/agent has ${files.size} files, and may have ${MAX_FILES}`);
  if (count > MAX_LINES) problems.push(`src/agent has ${count} lines of wiring, and may have ${MAX_LINES}`);
  return problems;
}

/** Checks the import table itself: nothing imports the agent or the command line, and no layer imports a feature. */
export function tableProblems(table) {
  return Object.entries(table).flatMap(([room, allowed]) => {
    if (room === 'agent') return [];
    const above = room.startsWith('features/') ? ['agent', 'cli'] : ['agent', 'cli', 'features'];
    return allowed
      .filter((target) => above.includes(target.split('/')[0]))
      .map((target) => `scripts/check/imports.json: ${room} must not be allowed to import ${target}`);
  });
}
