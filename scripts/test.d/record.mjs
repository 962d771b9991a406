// A record says how long each test file or step took, and which functions of the release it executed.
import { existsSync, mkdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { SourceMap } from 'node:module';
import { dirname, join, relative } from 'node:path';
import { plainName } from './edits.mjs';

export const COMMITTED = 'test/record.json';
/** The committed record, updated by every run in this checkout. */
export const LOCAL = 'dist/record.json';

/** @typedef {{ seconds: number, ran?: Map<string, Set<string>> | undefined }} Entry */

function entryIn(map, key, make) {
  if (!map.has(key)) map.set(key, make());
  return map.get(key);
}

/**
 * On disk, `ran` maps each source file to sets of entries, written as bit masks over `recorded`, and these to the names of functions.
 * @returns {Map<string, Entry>}
 */
export function readRecord(file) {
  if (!existsSync(file)) return new Map();
  const { seconds, recorded, ran } = JSON.parse(readFileSync(file, 'utf8'));
  const record = new Map(Object.entries(seconds).map(([key, value]) => [key, { seconds: value }]));
  const runs = recorded.map((key) => Object.assign(record.get(key) ?? {}, { ran: new Map() }).ran);
  for (const [source, groups] of Object.entries(ran)) {
    for (const [mask, names] of Object.entries(groups)) {
      const bits = BigInt(mask);
      for (const run of runs.filter((_, at) => (bits >> BigInt(at)) & 1n))
        for (const name of names.split(' ')) entryIn(run, source, () => new Set()).add(name);
    }
  }
  return record;
}

/** @param {Map<string, Entry>} record */
export function writeRecord(file, record) {
  const keys = [...record.keys()].sort();
  const recorded = keys.filter((key) => record.get(key)?.ran);
  const masks = new Map();
  for (const [at, key] of recorded.entries()) {
    for (const [source, names] of record.get(key)?.ran ?? []) {
      const ofSource = entryIn(masks, source, () => new Map());
      for (const name of names) ofSource.set(name, (ofSource.get(name) ?? 0n) | (1n << BigInt(at)));
    }
  }
  const groupsOf = (source) => {
    const groups = new Map();
    for (const name of [...masks.get(source).keys()].sort((a, b) => (a < b ? -1 : 1)))
      entryIn(groups, `0x${masks.get(source).get(name).toString(16)}`, () => []).push(name);
    return Object.fromEntries([...groups].map(([mask, names]) => [mask, names.join(' ')]));
  };
  const lines = (names, valueOf) =>
    names.map((name) => `${JSON.stringify(name)}: ${JSON.stringify(valueOf(name))}`).join(',\n');
  const seconds = lines(keys, (key) => record.get(key)?.seconds);
  const ran = lines(
    [...masks.keys()].sort((a, b) => (a < b ? -1 : 1)),
    groupsOf,
  );
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(
    `${file}.new`,
    `{"seconds": {\n${seconds}\n},\n"recorded": ${JSON.stringify(recorded)},\n"ran": {\n${ran}\n}}\n`,
  );
  renameSync(`${file}.new`, file);
}

const writtenMs = (file) => statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0;

/** A record that has come with a pull replaces the local one. */
export const currentRecord = () => readRecord(writtenMs(LOCAL) > writtenMs(COMMITTED) ? LOCAL : COMMITTED);

/** Returns a function from an offset in a file of the bundle to the source file of the code there. */
function locatorOf(chunk) {
  const text = readFileSync(join('dist/release/bundle', chunk), 'utf8');
  const mapFile = join('dist/source-maps', `${chunk}.map`);
  // Packages that are loaded on demand are files of their own, without source of ours.
  if (chunk.startsWith('packages/')) return () => undefined;
  const map = new SourceMap(JSON.parse(readFileSync(mapFile, 'utf8')));
  const starts = [0, ...Array.from(text.matchAll(/\n/g), ({ index }) => index + 1)];
  return (offset) => {
    const line = starts.findLastIndex((start) => start <= offset);
    const entry = map.findEntry(line, offset - starts[line]);
    return 'originalSource' in entry ? relative('', join('bundle', dirname(chunk), entry.originalSource)) : undefined;
  };
}

const locators = new Map();

/** Reads what test/e2e/harness/recorder.mjs has noted. Throws if the release has been built again since. */
export function executedIn(notes) {
  const ran = new Map();
  for (const line of new Set(notes.flatMap((file) => readFileSync(file, 'utf8').split('\n')))) {
    const [chunk, offset, name] = line.split('\t');
    // At 0 begins the code that loads a file.
    if (name === undefined || offset === '0') continue;
    const source = entryIn(locators, chunk, () => locatorOf(chunk))(Number(offset));
    const plain = plainName(name);
    if (source?.startsWith('src/')) entryIn(ran, source, () => new Set()).add(/^[\w$]+$/.test(plain) ? plain : '');
  }
  return ran.size > 0 ? ran : undefined;
}
