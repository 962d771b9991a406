/** A service's `build` as the options and the context that a builder gets. Pure. */
import { createHmac } from 'node:crypto';
import { posix } from 'node:path';
import { DOCKERFILE, type BuildOptions } from '../../api/skein/builds.js';
import { errorText } from '../../base/log.js';
import type { TarEntry } from '../../base/tar.js';
import { decodeText } from '../../base/text.js';
import { ComposeError, errorAt } from '../../compose/problems.js';
import { isRemote } from '../../compose/read/long-forms.js';
import { child, entriesOf, textAt, textOf, type Tree } from '../../compose/read/tree.js';
import { contentOf, submoduleError, type Directory, type TreeFiles } from '../repository/tree.js';
import { ignoredBy } from './dockerignore.js';

const IGNORE = '.dockerignore';
const MAX_IGNORE_BYTES = 16_384;
/** These need BuildKit, or would give the build more than its pod has. */
const UNSUPPORTED = ['secrets', 'ssh', 'additional_contexts', 'extra_hosts', 'privileged', 'entitlements'];

export interface BuildPlan {
  readonly service: string;
  readonly options: BuildOptions;
  readonly context: readonly TarEntry[];
  readonly digest: string;
}

/** Links stay links, which the engine resolves inside the context. */
function* entriesIn({ entries }: Directory, isIgnored: (path: string) => boolean, above = ''): Generator<TarEntry> {
  for (const [base, entry] of entries) {
    const name = posix.join(above, base);
    if (entry.kind === 'directory') {
      // An exception may keep a file in a directory that is ignored.
      const inside = [...entriesIn(entry, isIgnored, name)];
      if (inside.length > 0 || !isIgnored(name)) yield* [{ name, type: 'directory' } as const, ...inside];
    } else if (isIgnored(name) || name === IGNORE || name === DOCKERFILE) continue;
    else if (entry.kind === 'submodule') throw submoduleError(name);
    else if (entry.kind === 'link') yield { name, type: 'symlink', linkname: entry.target };
    else yield { name, mode: entry.mode, content: contentOf(entry, name) };
  }
}

function ignoreRules(files: TreeFiles, candidates: readonly string[]): (path: string) => boolean {
  const path = candidates.find((one) => files.stat(one));
  if (path === undefined) return () => false;
  try {
    const content = files.read(path, MAX_IGNORE_BYTES + 1);
    if (content.length > MAX_IGNORE_BYTES) throw new ComposeError('it is larger than 16 KiB');
    return ignoredBy(decodeText(content));
  } catch (error) {
    throw errorAt({ file: posix.relative(files.top, path), line: 0 }, errorText(error));
  }
}

function optionsOf(service: Tree, build: Tree): BuildOptions {
  const pairs = (key: string) =>
    [...entriesOf(child(build, key), key)].flatMap(([name, one]) =>
      one.value === null ? [] : { name, value: textOf(one, name) },
    );
  const isOn = (key: string) => /^(true|yes|y|on)$/i.test(textAt(build, key));
  return {
    args: pairs('args'),
    labels: pairs('labels'),
    target: textAt(build, 'target'),
    platform: textAt(service, 'platform'),
    noCache: isOn('no_cache'),
    pull: isOn('pull'),
    isOffline: textAt(build, 'network') === 'none',
  };
}

/** `key` is that of the digest. */
export function planBuild(name: string, service: Tree, files: TreeFiles, key: string): BuildPlan {
  const build = child(service, 'build') ?? service;
  const refusal = (text: string) => errorAt(build.at, `services.${name}.build: ${text}`);
  const unsupported = UNSUPPORTED.find((one) => child(build, one)?.value);
  if (unsupported) throw refusal(`${unsupported} is not supported in a build from Git; build this image in CI`);
  if (!['', 'default', 'none'].includes(textAt(build, 'network')))
    throw refusal('a build from Git has the network of a pod, or none');
  const directory = textAt(build, 'context');
  const root = isRemote(directory) ? undefined : files.find(directory)?.entry;
  if (root?.kind !== 'directory') throw refusal('its context is not a directory in the repository');
  const [inline, path] = [
    textAt(build, 'dockerfile_inline'),
    posix.resolve(directory, textAt(build, 'dockerfile') || 'Dockerfile'),
  ];
  const context: TarEntry[] = [
    { name: DOCKERFILE, content: inline ? Buffer.from(inline) : files.read(path, Infinity) },
    // The engine removes these two from the context if this file lists them.
    { name: IGNORE, content: Buffer.from(`${IGNORE}\n${DOCKERFILE}\n`) },
    ...entriesIn(root, ignoreRules(files, [path + IGNORE, posix.join(directory, IGNORE)])),
  ];
  const options = optionsOf(service, build);
  const hash = createHmac('sha256', key).update(JSON.stringify(options));
  for (const { content, ...header } of context) {
    const bytes = Buffer.isBuffer(content) ? content : '';
    hash.update(JSON.stringify([header, bytes.length])).update(bytes);
  }
  return { service: name, options, context, digest: hash.digest('hex').slice(0, 32) };
}
