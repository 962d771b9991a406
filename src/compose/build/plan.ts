/** A service's `build` as the options and the context that a node gets. Pure. */
import { posix } from 'node:path';
import {
  CONTEXTS,
  DOCKERFILE,
  IMAGE_CONTEXT,
  MAX_DOCKERFILE_BYTES,
  type BuildOptions,
} from '../../api/skein/builds.js';
import { errorText } from '../../base/log.js';
import type { TarEntry } from '../../base/tar.js';
import { decodeText } from '../../base/text.js';
import type { Files } from '../files.js';
import { ComposeError, errorAt } from '../problems.js';
import { isRemote } from '../read/long-forms.js';
import { SERVICE_CONTEXT, serviceIn } from '../read/build-order.js';
import { variableOf, type Project } from '../read/project.js';
import { child, entriesOf, itemsOf, textAt, textOf, type Tree } from '../read/tree.js';
import { pathWrittenIn } from '../windows-paths.js';
import { ignoredBy, searchedBy } from './dockerignore.js';

const IGNORE = '.dockerignore';
const RESERVED = [IGNORE, DOCKERFILE, CONTEXTS];
const MAX_IGNORE_BYTES = 16_384;
const MAX_SECRETS_BYTES = 256 * 1024;
/** These would give the build more than its pod has. */
const UNSUPPORTED = ['ssh', 'privileged', 'entitlements'];

export interface BuildPlan {
  readonly service: string;
  readonly options: BuildOptions;
  readonly dockerfile: string;
  readonly context: readonly TarEntry[];
}

export interface Filter {
  readonly isIgnored: (path: string) => boolean;
  /** Whether a directory that is ignored may hold something that is not. */
  readonly isSearched: (path: string) => boolean;
}

/** A commit, or the user's disk. */
export interface BuildFiles {
  readonly files: Files;
  /** For `secrets`. */
  readonly secrets: Files;
  /** What lies below a directory, with relative names and with links as links. Undefined if it is no directory. */
  entries(directory: string, filter: Filter): TarEntry[] | undefined;
  /** A path as messages show it. */
  readonly shown: (path: string) => string;
  /** For messages, as in `a build from Git` and `in the repository`. */
  readonly words: { readonly build: string; readonly place: string; readonly otherwise: string };
}

function filterOf({ files, shown }: BuildFiles, candidates: readonly string[]): Filter {
  const path = candidates.find((one) => files.stat(one));
  try {
    const content = path === undefined ? new Uint8Array() : files.read(path, MAX_IGNORE_BYTES + 1);
    if (content.length > MAX_IGNORE_BYTES) throw new ComposeError('it is larger than 16 KiB');
    const text = decodeText(content);
    const matches = ignoredBy(text);
    return { isIgnored: (name) => RESERVED.includes(name) || matches(name), isSearched: searchedBy(text) };
  } catch (error) {
    throw errorAt({ file: shown(path ?? ''), line: 0 }, errorText(error));
  }
}

const pairsAt = (build: Tree, key: string) =>
  [...entriesOf(child(build, key), key)].flatMap(([name, one]) =>
    one.value === null ? [] : { name, value: textOf(one, name) },
  );

const isImage = (context: string) => context.startsWith(IMAGE_CONTEXT) || context.startsWith(SERVICE_CONTEXT);

/** Puts the images of other services, by service, in place of their names in `additional_contexts`. */
export function withServiceImages<T extends BuildPlan>(plan: T, images: ReadonlyMap<string, string>): T {
  const contexts = plan.options.contexts?.map(({ name, value }) => {
    if (!value.startsWith(SERVICE_CONTEXT)) return { name, value };
    const image = images.get(value.slice(SERVICE_CONTEXT.length));
    if (!image) throw new ComposeError(`services.${plan.service}.build: ${value} has not been built`);
    return { name, value: IMAGE_CONTEXT + image };
  });
  return contexts ? { ...plan, options: { ...plan.options, contexts } } : plan;
}

function secretsOf(build: Tree, project: Project, files: Files): BuildOptions['args'] {
  let room = MAX_SECRETS_BYTES;
  return itemsOf(child(build, 'secrets'), 'secrets').map((item) => {
    const source = textAt(item, 'source');
    const secret = child(child(project.model, 'secrets'), source);
    const file = textAt(secret, 'file');
    const variable = textAt(secret, 'environment');
    if (!variable && !(file && files.stat(file)?.kind === 'file'))
      throw errorAt(item.at, `the secret ${source} of a build needs a file that exists, or an environment variable`);
    const content = Buffer.from(variable ? (variableOf(project, 'secrets', source) ?? '') : files.read(file, room + 1));
    if ((room -= content.length) < 0) throw errorAt(item.at, 'the secrets of a build are larger than 256 KiB');
    return { name: textAt(item, 'target') || source, value: content.toString('base64') };
  });
}

function optionsOf(service: Tree, build: Tree, project: Project, files: Files): BuildOptions {
  const isOn = (key: string) => /^(true|yes|y|on)$/i.test(textAt(build, key));
  const platforms = itemsOf(child(build, 'platforms'), 'platforms').map((one) => textOf(one, 'platforms'));
  const secrets = secretsOf(build, project, files);
  const contexts = pairsAt(build, 'additional_contexts').map(({ name, value }) => ({
    name,
    value: isImage(value) ? value : '',
  }));
  const hosts = itemsOf(child(build, 'extra_hosts'), 'extra_hosts').map((one) => textOf(one, '').replace('=', ':'));
  return {
    args: pairsAt(build, 'args'),
    labels: pairsAt(build, 'labels'),
    target: textAt(build, 'target'),
    platform: textAt(service, 'platform') || (platforms.length === 1 ? platforms[0] : ''),
    noCache: isOn('no_cache'),
    pull: isOn('pull'),
    isOffline: textAt(build, 'network') === 'none',
    ...(secrets.length > 0 && { secrets }),
    ...(contexts.length > 0 && { contexts }),
    ...(hosts.length > 0 && { hosts }),
  };
}

export function planBuild(name: string, project: Project, source: BuildFiles): BuildPlan {
  const { files, words } = source;
  const service = serviceIn(project, name) ?? project.model;
  const build = child(service, 'build') ?? service;
  const refusal = (text: string) => errorAt(build.at, `services.${name}.build: ${text}`);
  const unsupported = UNSUPPORTED.find((one) => child(build, one)?.value);
  if (unsupported) throw refusal(`${unsupported} is not supported in ${words.build}; ${words.otherwise}`);
  if (!['', 'default', 'none'].includes(textAt(build, 'network')))
    throw refusal(`${words.build} has the network of a pod, or none`);
  function entriesIn(what: string, directory: string, ...ignores: readonly string[]): TarEntry[] {
    const isLocal = !isRemote(directory) && !directory.startsWith('service:');
    const entries = isLocal && source.entries(directory, filterOf(source, [...ignores, posix.join(directory, IGNORE)]));
    if (!entries) throw refusal(`${what} is not a directory ${words.place}`);
    return entries;
  }
  const directory = textAt(build, 'context');
  const inline = textAt(build, 'dockerfile_inline');
  const path = posix.resolve(directory, pathWrittenIn(directory, textAt(build, 'dockerfile') || 'Dockerfile'));
  const main = entriesIn('its context', directory, path + IGNORE);
  if (!inline && files.stat(path)?.kind !== 'file') throw refusal(`${source.shown(path)} is no file ${words.place}`);
  const content = Buffer.from(inline || files.read(path, MAX_DOCKERFILE_BYTES + 1));
  if (content.length > MAX_DOCKERFILE_BYTES) throw refusal('its Dockerfile is larger than 1 MiB');
  const dockerfile = content.toString();
  const others = pairsAt(build, 'additional_contexts').flatMap(({ name: other, value }, index): TarEntry[] => {
    if (isImage(value)) return [];
    const entries = [{ name: '', type: 'directory' } as const, ...entriesIn(`the context ${other}`, value)];
    return entries.map((one) => ({ ...one, name: posix.join(CONTEXTS, String(index), one.name) }));
  });
  const context: TarEntry[] = [
    { name: DOCKERFILE, content },
    // The engine removes these from the context if this file lists them.
    { name: IGNORE, content: Buffer.from(`${IGNORE}\n${DOCKERFILE}\n`) },
    ...main,
    ...others,
  ];
  const options = optionsOf(service, build, project, source.secrets);
  return { service: name, options, dockerfile, context };
}
