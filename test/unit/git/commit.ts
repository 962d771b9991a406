/** Commits in memory, and the settings of a source that reads them. */
import { readFileSync } from 'node:fs';
import type { Directory, Entry } from '../../../src/git/repository/tree.js';
import { filesOf, inputsOf, readAt, revisionOf } from '../../../src/git/runner/projects.js';
import { settingsOf, type AddFlags } from '../../../src/cli/git/settings.js';
import { objectsOf, translate } from '../../../src/compose/translate/translate.js';

/** sops 3.13 and age 1.3 have encrypted these files for `identity`, which protects nothing else. */
export const fixture = (name: string): string =>
  readFileSync(new URL(`../../fixtures/git/${name}`, import.meta.url), 'utf8');
export const ADDRESS = 'https://example.com/team/shop.git';

export type Contents = Readonly<Record<string, string | Entry>>;

export function treeOf(contents: Contents): Directory {
  const entries = new Map<string, Entry>();
  for (const [path, value] of Object.entries(contents)) {
    const [name = ''] = path.split('/');
    const below = Object.entries(contents).flatMap(([other, one]) =>
      other.startsWith(`${name}/`) ? [[other.slice(name.length + 1), one] as const] : [],
    );
    if (below.length > 0) entries.set(name, treeOf(Object.fromEntries(below)));
    else
      entries.set(name, typeof value === 'string' ? { kind: 'file', mode: 0o644, content: Buffer.from(value) } : value);
  }
  return { kind: 'directory', entries };
}

export async function read(
  contents: Contents,
  flags: AddFlags = {},
  { directory = '.', id = 'c1', variables = {}, own = {} } = {},
) {
  const keys = {
    ageIdentity: fixture('identity').trim(),
    variables: JSON.stringify(variables),
    'variables.shop': JSON.stringify(own),
  };
  const settings = { ...settingsOf(ADDRESS, flags, undefined), projects: [{ directory, name: 'shop' }] };
  const reader = { source: { name: 'shop' }, settings, keys };
  const revision = await revisionOf(reader, { id, subject: '', root: treeOf(contents) }, 'main');
  const files = filesOf(reader, revision);
  const { project, warnings } = readAt(reader, revision, files, { directory, slug: 'fix' });
  const inputs = inputsOf(reader, revision, files, project);
  const translation = translate(project, files, { namespace: 'shop' }, () => undefined);
  return { project, warnings, files, translation, objects: objectsOf(translation), ...inputs };
}
