/** `build` as the arguments of `docker build`. */
import { posix } from 'node:path';
import { IMAGE_CONTEXT } from '../../api/skein/builds.js';
import { buildOrder, SERVICE_CONTEXT, serviceIn } from '../read/build-order.js';
import { isRemote } from '../read/long-forms.js';
import { variableOf, type Project } from '../read/project.js';
import { imageOf } from '../read/resolved.js';
import { nativePath, pathWrittenIn } from '../windows-paths.js';
import { definitionOf, type Context } from './draft.js';
import { Field } from './field.js';

export interface Build {
  readonly service: string;
  /** The image's name in the user's Docker, as Docker Compose would give it. */
  readonly tag: string;
  /** The arguments after `docker build`. */
  readonly args: readonly string[];
  /** `build.args`, which are often credentials: see {@link invocationOf}. */
  readonly variables: ReadonlyMap<string, string>;
  /** `dockerfile_inline`, for standard input. */
  readonly input: string | undefined;
  /** Secrets that the build reads from its environment. */
  readonly env: Readonly<Record<string, string>>;
  /** The builds whose images it uses, directly or not, each after its own. */
  readonly bases: readonly Omit<Build, 'bases'>[];
}

const tagOf = (project: Project, key: string) => imageOf(project, key, serviceIn(project, key));

export function buildOf(key: string, service: Field, context: Context): Build | undefined {
  if (!service.get('build').isSet) return undefined;
  const bases = buildOrder(context.project, [key])
    .slice(0, -1)
    .map((base) => {
      const tree = serviceIn(context.project, base) ?? context.project.model;
      return ownBuildOf(base, new Field(tree, ['services', base], () => undefined), context);
    });
  return { ...ownBuildOf(key, service, context), bases };
}

function ownBuildOf(key: string, service: Field, context: Context): Omit<Build, 'bases'> {
  const build = service.get('build');
  const directory = build.get('context').required();
  if (directory.startsWith('service:'))
    throw build.get('context').error("another service's image cannot be the context");
  const tag = tagOf(context.project, key);
  // Only a name with a slash can be that of a project's published image.
  if (tag.includes('/') && !['build', 'never'].includes(service.get('pull_policy').text() ?? ''))
    build.warn(`it is always built, whereas Docker would first try to pull ${tag}; remove build to use that image`);
  const args = [`--tag=${tag}`];
  const pass = (flag: string, ...values: (string | undefined)[]) => {
    for (const value of values) if (value !== undefined) args.push(`--${flag}=${value}`);
  };
  const pairs = (name: string) =>
    build
      .get(name)
      .entries()
      .flatMap(([one, value]) => (value.isSet ? [`${one}=${value.text()}`] : []));
  const input = build.get('dockerfile_inline').text();
  const file = build.get('dockerfile').text();
  pass(
    'file',
    input === undefined
      ? file && (isRemote(directory) ? file : nativePath(posix.resolve(directory, pathWrittenIn(directory, file))))
      : '-',
  );
  pass('target', build.get('target').text());
  pass('network', build.get('network').text());
  pass('shm-size', build.get('shm_size').bytes()?.toString());
  const platforms = build.get('platforms').texts();
  if (platforms.length > 1)
    build.get('platforms').warn('only one platform is built: that of the service, else of your Docker');
  pass('platform', service.get('platform').text() ?? (platforms.length === 1 ? platforms[0] : undefined));
  const variables = new Map(
    build
      .get('args')
      .entries()
      .flatMap(([name, value]) => (value.isSet ? [[name, value.text() ?? ''] as const] : [])),
  );
  pass('label', ...pairs('labels'));
  for (const [name, other] of build.get('additional_contexts').entries()) {
    const place = other.required();
    const base = place.startsWith(SERVICE_CONTEXT) ? place.slice(SERVICE_CONTEXT.length) : undefined;
    pass('build-context', `${name}=${base ? IMAGE_CONTEXT + tagOf(context.project, base) : nativePath(place)}`);
  }
  pass('tag', ...build.get('tags').texts());
  pass('cache-from', ...build.get('cache_from').texts());
  pass('cache-to', ...build.get('cache_to').texts());
  pass('add-host', ...build.get('extra_hosts').texts());
  pass('ssh', ...(build.get('ssh').isMapping ? pairs('ssh') : build.get('ssh').texts()));
  pass('no-cache', build.get('no_cache').flag()?.toString());
  pass('pull', build.get('pull').flag()?.toString());
  const env: Record<string, string> = {};
  for (const [index, item] of build.get('secrets').items().entries()) {
    const source = item.get('source').required();
    const secret = definitionOf(context, 'secrets', source, item);
    const variable = secret.get('environment').text();
    if (variable !== undefined)
      env[`SKEIN_BUILD_SECRET_${index}`] = variableOf(context.project, 'secrets', source) ?? '';
    const from =
      variable === undefined ? `src=${nativePath(secret.get('file').required())}` : `env=SKEIN_BUILD_SECRET_${index}`;
    // The value of this flag is a line of CSV.
    pass(
      'secret',
      [`id=${item.get('target').text() ?? source}`, from].map((part) => `"${part.replaceAll('"', '""')}"`).join(),
    );
  }
  return { service: key, tag, args: [...args, '--', nativePath(directory)], variables, input, env };
}

/**
 * Variables that change what Docker's client does, or the programs that it starts: plugins, credential helpers, ssh and
 * git.
 */
const CLIENT_SETTINGS = [
  /^(?:PATH|HOME|TMPDIR|PWD|ENV|BASH_ENV|IFS|SHELLOPTS|BASHOPTS|PS4|NODE_OPTIONS|PYTHONPATH|PYTHONHOME)$/,
  /^(?:GODEBUG|GOGC|GOMAXPROCS|GOMEMLIMIT|GOTRACEBACK)$/,
  /^(?:LD|DYLD|DOCKER|BUILDX|BUILDKIT|SSH|SSL|XDG|DBUS|OTEL|SKEIN_BUILD)_/,
  /^GIT_(?:SSH|SSL|CONFIG|EXEC|DIR|WORK|ASKPASS|PROXY|TRACE|TEMPLATE|ALLOW)/,
  /^(?:HTTP|HTTPS|ALL|NO)_PROXY$/i,
];
/** None of those settings is named like this. */
const CREDENTIAL = /_(?:TOKEN|PASSWORD|SECRET|PRIVATE_KEY)$/;

const fitsEnvironment = (name: string) =>
  /^[A-Za-z_]\w*$/.test(name) && (CREDENTIAL.test(name) || !CLIENT_SETTINGS.some((pattern) => pattern.test(name)));

type Environment = Readonly<Record<string, string | undefined>>;

export interface Invocation {
  /** The arguments after `docker`. */
  readonly args: readonly string[];
  readonly env: Environment;
  /** The build arguments whose values are in `args`. */
  readonly exposed: readonly string[];
}

/**
 * Every user of a machine can read a command line, so a build argument is only named there, and Docker takes it from
 * its environment.
 */
export function invocationOf({ args, variables, env }: Omit<Build, 'bases'>, shell: Environment): Invocation {
  const hidden = new Map([...variables].filter(([name, value]) => fitsEnvironment(name) || shell[name] === value));
  const flags = Array.from(variables, ([name, value]) => `--build-arg=${hidden.has(name) ? name : `${name}=${value}`}`);
  return {
    args: ['build', ...flags, ...args],
    env: { ...shell, ...Object.fromEntries(hidden), ...env },
    exposed: [...variables.keys()].filter((name) => !hidden.has(name)),
  };
}
