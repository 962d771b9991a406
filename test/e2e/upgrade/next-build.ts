/**
 * A build of the release after this one: a copy of `dist` in which the formats are bumped. It speaks and writes one more format
 * that this build cannot read, and says something more with its heartbeats.
 */
import { cp, mkdtemp, readFile, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { FORMATS } from '../../../src/api/formats.js';
import { ROOT } from '../harness/lab.js';

export const [LEVEL, NEXT_LEVEL] = [FORMATS.newest, FORMATS.newest + 1];
const SCRAMBLED = '.map((byte) => byte ^ 0x5a)';

/** Each text occurs once in its file. */
const CHANGES: Readonly<Record<string, readonly (readonly [from: string, to: string])[]>> = {
  'api/formats.js': [[`newest: ${LEVEL} }`, `newest: ${NEXT_LEVEL} }`]],
  'store/log-entry.js': [
    ['out.set(body, 5)', `out.set(format === ${NEXT_LEVEL} ? body${SCRAMBLED} : body, 5)`],
    ['bytes.subarray(5)', `(bytes[0] === ${NEXT_LEVEL} ? bytes.subarray(5)${SCRAMBLED} : bytes.subarray(5))`],
  ],
  'store/replication/messages.js': [
    ['pack([format, message])', `pack(format === ${NEXT_LEVEL} ? [format, "next", message] : [format, message])`],
    ['= decoded[1]', `= decoded[0] === ${NEXT_LEVEL} ? decoded[2] : decoded[1]`],
  ],
  'agent/peer.js': [['version: withRelease(', 'build: "next", version: withRelease(']],
};

/** Makes it in a folder of its own, which the caller removes. */
export async function makeNextBuild(): Promise<{ readonly folder: string; readonly main: string }> {
  const folder = await mkdtemp(join(tmpdir(), 'skein-next-'));
  await cp(join(ROOT, 'dist'), join(folder, 'dist'), {
    recursive: true,
    filter: (path) => path !== join(ROOT, 'dist/release'),
  });
  await cp(join(ROOT, 'package.json'), join(folder, 'package.json'));
  for (const name of ['node_modules', 'native']) await symlink(join(ROOT, name), join(folder, name));
  for (const [file, changes] of Object.entries(CHANGES)) {
    const path = join(folder, 'dist', file);
    let text = await readFile(path, 'utf8');
    for (const [from, to] of changes) {
      if (text.split(from).length !== 2) throw new Error(`${file} does not have "${from}" once: adapt the changes`);
      text = text.replace(from, to);
    }
    await writeFile(path, text);
  }
  return { folder, main: join(folder, 'dist/cli/main.js') };
}
