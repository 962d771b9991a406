/** Finds and reads the Compose projects of a commit. They see neither the runner's files nor its environment. Pure. */
import { createHmac } from 'node:crypto';
import { posix } from 'node:path';
import { matchesWildcard } from '../../base/wildcards.js';
import { objectName } from '../../api/skein/compose-names.js';
import { REPOSITORIES, type GitSettings } from '../../api/skein/git-sources.js';
import type { Files } from '../../compose/files.js';
import { ComposeError, errorAt, quote } from '../../compose/problems.js';
import { NAMES, readName, readProject, type Project } from '../../compose/read/project.js';
import { child, entriesOf, itemsOf, mapEntries, plain, textAt, without, type Tree } from '../../compose/read/tree.js';
import { translate } from '../../compose/translate/translate.js';
import { Warnings } from '../../compose/warnings.js';
import type { Commit } from '../repository/fetch.js';
import { refused } from '../repository/remote.js';
import { decryptTree } from '../repository/secrets.js';
import { TreeFiles, type Directory } from '../repository/tree.js';
import type { Keys } from '../source.js';
import { buildOrder, serviceIn } from '../../compose/read/build-order.js';
import { planBuild, type BuildPlan } from './build-plan.js';
import { asPreview } from './preview-project.js';
import { addEnvFile, refuseProductionValues, storedVariables, withPreviewFiles } from './variables.js';

export const MAX_PROJECTS = 100;
const HOME = '/~';

export interface Revision extends Commit {
  readonly branch: string;
  readonly decrypted: Directory;
  /** Why the commit was not read. It has no files then. */
  readonly refusal?: string;
}

interface Reader {
  readonly source: { readonly name: string };
  readonly settings: GitSettings;
  readonly keys: Keys;
}

export async function revisionOf({ settings, keys }: Reader, commit: Commit, branch: string): Promise<Revision> {
  const decrypted = await decryptTree(commit.root, keys.ageIdentity ?? '', settings.keptEncrypted);
  if (!settings.previews) return { ...commit, branch, decrypted };
  return { ...commit, branch, root: withPreviewFiles(commit.root), decrypted: withPreviewFiles(decrypted) };
}

/** A new view of the files for each project, because it notes the secrets that are read. */
export const filesOf = ({ source }: Reader, { decrypted }: Revision): TreeFiles =>
  new TreeFiles(decrypted, `${REPOSITORIES}/${source.name}`);

/** Links are followed. A directory that several paths lead to counts once, under its own path if that is among them. */
function matching(root: Directory, patterns: readonly string[]): [string, Directory][] {
  const tree = new TreeFiles(root, REPOSITORIES);
  function step(path: string, { entries }: Directory, pattern: string): [string, Directory][] {
    return [...entries].flatMap(([name, entry]) => {
      if (!matchesWildcard(pattern, name)) return [];
      try {
        const found = entry.kind === 'link' ? tree.find(posix.join(REPOSITORIES, path, name))?.entry : entry;
        return found?.kind === 'directory' ? [[posix.join(path, name), found]] : [];
      } catch (error) {
        // A link out of the repository may be anything, unless the source names it.
        if (!(error instanceof ComposeError)) throw error;
        if (pattern === name) throw refused(error.message);
        return [];
      }
    });
  }
  const realOf = (path: string) =>
    posix.relative(REPOSITORIES, tree.find(posix.join(REPOSITORIES, path))?.realPath ?? '') || '.';
  function distinct(found: readonly [string, Directory][]): [string, Directory][] {
    const byPlace = new Map<string, [string, Directory]>();
    for (const [path, directory] of found) {
      const real = realOf(path);
      if (real === path || !byPlace.has(real)) byPlace.set(real, [path, directory]);
    }
    return [...byPlace.values()];
  }
  const below = (found: [string, Directory][], pattern: string) =>
    pattern === '.' ? found : distinct(found.flatMap(([path, directory]) => step(path, directory, pattern)));
  return distinct(patterns.flatMap((pattern) => pattern.split('/').reduce(below, [['.', root]])));
}

/** The directories that match the source's paths and have a Compose file. */
export function directoriesIn(root: Directory, { paths, files }: GitSettings): string[] {
  const names = files?.slice(0, 1).map((path) => path.split('/', 1)[0] ?? '') ?? NAMES;
  const found = matching(root, paths)
    .filter(([, { entries }]) => names.some((name) => entries.has(name)))
    .map(([path]) => path);
  if (found.length > MAX_PROJECTS) throw refused(`the commit has more than ${MAX_PROJECTS} projects`);
  return found;
}

export const hasOneProject = ({ paths }: GitSettings): boolean => paths.length === 1 && !paths.join().includes('*');

function refuseHome({ model }: Project): void {
  for (const service of entriesOf(child(model, 'services'), 'services').values()) {
    const mount = itemsOf(child(service, 'volumes'), 'volumes').find((one) => textAt(one, 'source').startsWith(HOME));
    if (mount) throw errorAt(mount.at, 'a project from Git has no home directory; use a named volume in place of ~');
  }
}

/** Without a builder, a service that has both `build` and `image` gets the image, as Docker would try first. */
function withPublishedImages(project: Project): Project {
  const pulled = (service: Tree) => (child(service, 'image') ? without(service, 'build') : service);
  const model = mapEntries(project.model, 'the file', (section, key) =>
    key === 'services' ? mapEntries(section, key, pulled) : section,
  );
  return { ...project, model };
}

export interface Place {
  readonly directory: string;
  /** For a preview: its part of the host names. */
  readonly slug?: string | undefined;
}

/** The name that one of several projects will have. It may need variables of its own before it can be admitted. */
export function expectedName({ settings, keys }: Reader, files: TreeFiles, directory: string): string | undefined {
  if (hasOneProject(settings)) return undefined;
  const env = Object.fromEntries(storedVariables(keys));
  try {
    return readName({ cwd: posix.join(files.top, directory), homeDir: HOME, env, paths: settings.files }, files);
  } catch (error) {
    // Reading the whole project reports it.
    if (error instanceof ComposeError) return undefined;
    throw error;
  }
}

/** Adds the file `.env`, and returns the environment. All variables of a source of previews are its project's own. */
function addVariables(reader: Reader, files: TreeFiles, directory: string): Record<string, string> {
  const { settings, keys } = reader;
  const name =
    settings.projects.find((one) => one.directory === directory)?.name ?? expectedName(reader, files, directory);
  const shared = storedVariables(keys);
  const own = settings.previews ? shared : name ? storedVariables(keys, objectName(name)) : new Map<string, string>();
  const cwd = posix.join(files.top, directory);
  addEnvFile(files, posix.join(cwd, posix.dirname(settings.files?.[0] ?? '.'), '.env'), shared, own);
  return { PWD: cwd, ...Object.fromEntries([...shared, ...own]) };
}

export function readAt(reader: Reader, revision: Revision, files: TreeFiles, { directory, slug }: Place) {
  const { source, settings } = reader;
  // Compose would go on to look in the directories above.
  if (!directoriesIn(revision.root, settings).includes(directory))
    throw new ComposeError(`the directory ${quote(directory)} has no Compose file; nothing was removed`);
  const cwd = posix.join(files.top, directory);
  const suffix = settings.previews && `${slug}.${settings.previews.domain}`;
  const stored = addVariables(reader, files, directory);
  const envFileAdvice = `commit it only if SOPS has encrypted it, or name .env there and use skein git env set ${source.name}`;
  const env = { ...stored, SKEIN_COMMIT: revision.id, SKEIN_BRANCH: revision.branch, SKEIN_PREVIEW: suffix };
  const present = (names: readonly string[]) => names.filter((name) => files.stat(posix.join(cwd, name))).slice(0, 1);
  const checkEnvFile = (path: string) => refuseProductionValues(files, path);
  const read = (name?: string) => {
    const warnings = new Warnings();
    const [overrides, variables] = suffix
      ? [present(['compose.preview.yaml', 'compose.preview.yml']), present(['.env.preview'])]
      : [[], []];
    const paths = overrides.length > 0 ? [...(settings.files ?? present(NAMES)), ...overrides] : settings.files;
    const envFiles = variables.length > 0 ? variables : undefined;
    const options = { cwd, homeDir: HOME, env, name, paths, envFiles, envFileAdvice, profiles: settings.profiles };
    const written = readProject({ ...options, ...(suffix && { checkEnvFile }) }, files, warnings.add);
    const project = settings.build ? written : withPublishedImages(written);
    refuseHome(project);
    return { project: suffix ? asPreview(project, suffix) : project, warnings };
  };
  if (suffix) return read(source.name);
  const first = read();
  // The name of an only directory, such as `deploy`, says nothing about its project.
  const isNamed =
    child(first.project.model, 'name') ??
    first.project.name !==
      posix
        .basename(first.project.directory)
        .toLowerCase()
        .replaceAll(/[^\w-]/g, '');
  return isNamed || !hasOneProject(settings) || first.project.name === source.name ? first : read(source.name);
}

export interface Inputs {
  /** It changes with the files and variables that the project uses, and with no others. */
  readonly digest: string;
  readonly builds: readonly BuildPlan[];
}

/** The hashes have a key, so that their readers cannot test guesses of a password. */
export function inputsOf({ settings, keys }: Reader, revision: Revision, files: TreeFiles, project: Project): Inputs {
  const key = keys.ageIdentity ?? '';
  const hash = createHmac('sha256', key);
  const noted = <T>(name: string, value: T): T => {
    hash.update(JSON.stringify([name, value instanceof Uint8Array ? value.length : value]));
    if (value instanceof Uint8Array) hash.update(value);
    return value;
  };
  const watched: Files = {
    stat: (path) => noted(path, files.stat(path)),
    read: (path, maxBytes) => noted(path, files.read(path, maxBytes)),
    list: (path) => noted(path, files.list(path)),
  };
  noted(project.directory, plain(project.model));
  const services = [...entriesOf(child(project.model, 'services'), 'services').keys()];
  // A build gets the files as they are in Git, so that no secret ends up in an image by accident.
  const encrypted = new TreeFiles(revision.root, files.top);
  const builds = buildOrder(project, services).flatMap((name) => {
    const build = child(serviceIn(project, name), 'build');
    if (!build?.value) return [];
    if (settings.build) return planBuild(name, project, { encrypted, decrypted: files }, key);
    const advice = 'name an image that your CI builds, or have an administrator run skein git add with --build NODE';
    throw errorAt(build.at, `services.${name}.build: this source may not build; ${advice}`);
  });
  for (const { service, digest } of builds) noted(service, digest);
  for (const section of ['secrets', 'configs']) {
    for (const [name, definition] of entriesOf(child(project.model, section), section)) {
      const included = child(definition, 'environment')?.variable;
      if (included !== undefined) noted(name, included);
    }
  }
  try {
    const lookup = (name: string) => noted(name, project.lookup(name));
    translate({ ...project, lookup }, watched, { namespace: 'default' }, () => undefined);
  } catch (error) {
    if (!(error instanceof ComposeError)) throw error;
    // `up` knows the cluster, so it may get further and read more. If it does not, it reports this error.
    noted('commit', revision.id);
  }
  return { digest: hash.digest('hex').slice(0, 32), builds };
}
