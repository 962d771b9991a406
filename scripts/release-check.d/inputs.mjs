// Finds the files on which a step's verdict depends: those that the step's code names, whatever these import or name in turn, and those
// that the release is built from. A step that starts no build, or that records what it executes, depends on less of the source.
import { readFileSync } from 'node:fs';
import { BUILD, isSource, namesBuild, pathsIn } from '../test.d/graph.mjs';

/** A step depends only on its own functions in this file. */
const DRIVER = 'scripts/release-check';

/** The function of a step and all that it calls, from the output of bash's `declare -f`. */
export function codeOf(step, declarations) {
  const bodies = new Map(declarations.split(/^(?=[\w-]+ \(\) $)/m).map((text) => [text.split(' ', 1)[0], text.trim()]));
  if (!bodies.has(`step_${step}`)) throw new Error(`there is no function step_${step}`);
  const called = new Set([`step_${step}`]);
  for (const name of called)
    for (const word of bodies.get(name).split(/[^\w-]+/)) if (bodies.has(word)) called.add(word);
  return [...called].map((name) => bodies.get(name)).join('\n');
}

export const isRecorded = (code) => /\brecord_source\b/.test(code);

/** The inputs of a step, given its code. For a recorded step, the source that it executed comes on top. */
export function inputsOf(code, graph) {
  const mocha = code.includes('mocha') ? graph.resolve('.mocharc.json') : [];
  const named = pathsIn([code, ...mocha.map((file) => readFileSync(file, 'utf8'))].join(' '));
  const own = graph.reach([...mocha, ...named.flatMap((path) => graph.resolve(path))]);
  const mayRunAll = !isRecorded(code) && (namesBuild(code) || graph.runsBuild(own));
  return graph.files.filter(
    (file) => file !== DRIVER && (own.has(file) || (BUILD.test(file) && (mayRunAll || !isSource(file)))),
  );
}
