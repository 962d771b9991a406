/** The plan of a build from a commit, with a digest that says whether it has to run again. Pure. */
import { createHmac } from 'node:crypto';
import { posix } from 'node:path';
import { beyondClassic, platformArgumentsIn } from '../../api/dockerfile/classic.js';
import { parseDockerfile } from '../../api/dockerfile/parse.js';
import type { TarEntry } from '../../base/tar.js';
import * as plans from '../../compose/build/plan.js';
import type { Files } from '../../compose/files.js';
import type { Project } from '../../compose/read/project.js';
import { contentOf, submoduleError, type Directory, type TreeFiles } from '../repository/tree.js';

const WORDS = { build: 'a build from Git', place: 'in the repository', otherwise: 'build this image in CI' };

export interface BuildPlan extends plans.BuildPlan {
  readonly digest: string;
}

/** Links stay links, which the builder resolves inside the context. */
function* entriesIn({ entries }: Directory, filter: plans.Filter, above = ''): Generator<TarEntry> {
  for (const [base, entry] of entries) {
    const name = posix.join(above, base);
    if (entry.kind === 'directory') {
      const isIgnored = filter.isIgnored(name);
      const inside = isIgnored && !filter.isSearched(name) ? [] : [...entriesIn(entry, filter, name)];
      if (inside.length > 0 || !isIgnored) yield* [{ name, type: 'directory' } as const, ...inside];
    } else if (filter.isIgnored(name)) continue;
    else if (entry.kind === 'submodule') throw submoduleError(name);
    else if (entry.kind === 'link') yield { name, type: 'symlink', linkname: entry.target };
    else yield { name, mode: entry.mode, content: contentOf(entry, name) };
  }
}

/**
 * It is that of release 0.4, so that an upgrade builds nothing again, except where that release may have made a wrong
 * image.
 */
function digestOf({ options, dockerfile, context }: plans.BuildPlan, key: string): string {
  const hash = createHmac('sha256', key).update(JSON.stringify(options));
  for (const { content, ...header } of context) {
    const bytes = Buffer.isBuffer(content) ? content : '';
    hash.update(JSON.stringify([header, bytes.length])).update(bytes);
  }
  const file = parseDockerfile(dockerfile);
  if (beyondClassic(file) || platformArgumentsIn(file).length > 0) hash.update('current');
  return hash.digest('hex').slice(0, 32);
}

/** Only `secrets` are read from `decrypted`. `key` is that of the digest. */
export function planBuild(
  name: string,
  project: Project,
  { encrypted, decrypted }: { readonly encrypted: TreeFiles; readonly decrypted: Files },
  key: string,
): BuildPlan {
  const plan = plans.planBuild(name, project, {
    files: encrypted,
    secrets: decrypted,
    entries(directory, filter) {
      const root = encrypted.find(directory)?.entry;
      return root?.kind === 'directory' ? [...entriesIn(root, filter)] : undefined;
    },
    shown: (path) => posix.relative(encrypted.top, path),
    words: WORDS,
  });
  return { ...plan, digest: digestOf(plan, key) };
}

/** `images` has those that are built so far, by service. A new image of a base is a reason to build again. */
export function withBases(plan: BuildPlan, images: ReadonlyMap<string, string>): BuildPlan {
  const based = plans.withServiceImages(plan, images);
  const [before, after] = [plan, based].map(({ options }) => JSON.stringify(options.contexts ?? []));
  if (before === after) return plan;
  return { ...based, digest: createHmac('sha256', plan.digest).update(String(after)).digest('hex').slice(0, 32) };
}
