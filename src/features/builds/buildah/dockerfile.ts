/** A Dockerfile in the form that Buildah builds as BuildKit would, and the images that it needs. Pure. */
import { parseDockerfile, textOf, type Instruction } from '../../../api/dockerfile/parse.js';
import { parentOf, sourcesOf, stageNamed, stagesOf, type Stage, type Stages } from '../../../api/dockerfile/stages.js';
import { DockerfileError, expanded, platformArguments } from '../../../api/dockerfile/variables.js';
import { IMAGE_CONTEXT, type BuildOptions } from '../../../api/skein/builds.js';
import { parseReference } from '../../../node/images/reference.js';
import { COPIED, refusal, stepsFor, withShell, type Names } from './steps.js';

const MAX_IMAGES = 100;
/** The step of `ONBUILD` belongs to another file. */
const AS_WRITTEN: Names = { source: (name) => name, keyOf: () => undefined, copyOf: () => undefined };
const COPY_PREFIX = 'skein-files-';
const MAX_CHARACTERS = 4 * 2 ** 20;

/** The argument with the IDs of the images. */
export const IMAGES_KEY = 'SKEIN_IMAGES';

export interface Prepared {
  readonly text: string;
  /** The images that the node has to bring, each with its name in Buildah's storage. */
  readonly images: ReadonlyMap<string, string>;
  /** The stages that steps mount, in their order. Each is built first, and its ID becomes the argument `key`. */
  readonly mounted: readonly { readonly name: string; readonly key: string }[];
}

/** Buildah would read a name such as `dir:x` as a path. Its storage cannot be given a digest, so that becomes a tag. */
export function storedName(reference: string): string {
  const parsed = parseReference(reference);
  if (!parsed.ok) throw new DockerfileError(`"${reference.slice(0, 200)}" is no image: ${parsed.reason}`);
  const { domain, path, tag, digest } = parsed.reference;
  return `${domain}/${path}:${digest?.replace(':', '-').slice(0, 128) ?? tag}`;
}

const architectureOf = (platform: string) => {
  const name = platform.replace(/^linux\//, '').split('/', 1)[0];
  return name === 'x86_64' ? 'amd64' : name === 'aarch64' ? 'arm64' : name;
};

/** Buildah would look for an image with the name of a later stage. */
function checkOrder({ all, needed }: Stages): void {
  for (const stage of needed) {
    for (const step of stage.steps) {
      for (const source of sourcesOf(step).flatMap((name) => stageNamed(all, name) ?? []))
        if (all.indexOf(source) >= all.indexOf(stage))
          throw refusal(step, `the stage ${source.name} has to come earlier`);
    }
  }
}

/** The last `SHELL` in the stages that this one starts from. */
function inheritedShell(all: readonly Stage[], stage: Stage): Instruction | undefined {
  const parent = parentOf(all, stage);
  const own = parent?.steps.findLast((one) => one.keyword === 'SHELL' && !one.isDeferred);
  return own ?? (parent && inheritedShell(all, parent));
}

/** Gives stages, images and contexts their names for Buildah, and notes those that are used. */
class Sources implements Names {
  readonly images = new Map<string, string>();
  /** The names of the stages that copy a path of the context. */
  readonly copies = new Map<string, string>();
  private readonly keys = new Map<string, string>();
  private readonly contexts: ReadonlyMap<string, string>;

  constructor(
    private readonly stages: Stages,
    private readonly escape: string,
    private readonly platforms: { readonly own: string; readonly wanted: string },
    contexts: BuildOptions['contexts'] = [],
  ) {
    this.contexts = new Map(contexts.map(({ name, value }) => [name, value]));
    for (const { value } of contexts) if (value) this.imageName(value.slice(IMAGE_CONTEXT.length), platforms.own);
  }

  get mounted(): Prepared['mounted'] {
    const names = [...this.copies.values(), ...this.stages.all.map((stage) => this.nameOf(stage))];
    return names.flatMap((name) => {
      const key = this.keys.get(name);
      return key ? { name, key } : [];
    });
  }

  from(stage: Stage): string {
    const { all, needed } = this.stages;
    if (!needed.has(stage)) return `FROM scratch AS ${this.nameOf(stage)}`;
    const parent = parentOf(all, stage);
    // A stage without a platform would get that of the one before.
    const platform = stage.platform || (parent || all.every((one) => !one.platform) ? '' : this.platforms.wanted);
    const base = parent?.name ?? this.imageName(stage.base, stage.platform);
    return `FROM ${platform && `--platform=${platform} `}${base} AS ${this.nameOf(stage)}`;
  }

  readonly source = (written: string): string => {
    const { name, stage } = this.find(written);
    return stage ?? this.imageName(name, '');
  };

  readonly keyOf = (written: string): string | undefined => {
    const { name, stage } = this.find(written);
    if (!stage) return this.contexts.get(name) === '' ? undefined : IMAGES_KEY;
    return this.keys.set(stage, this.keys.get(stage) ?? `SKEIN_STAGE_${this.keys.size}`).get(stage);
  };

  readonly copyOf = (path: string): string | undefined =>
    this.copies.set(path, this.copies.get(path) ?? `${COPY_PREFIX}${this.copies.size}`).get(path);

  private find(written: string) {
    const name = expanded(written, this.stages.globals, this.escape);
    const stage = stageNamed(this.stages.all, name);
    return { name, stage: stage ? this.nameOf(stage) : name.startsWith(COPY_PREFIX) ? name : undefined };
  }

  private nameOf(stage: Stage): string {
    return stage.name || `skein-stage-${this.stages.all.indexOf(stage)}`;
  }

  private imageName(name: string, platform: string): string {
    if (name === 'scratch' || this.contexts.has(name)) return name;
    // Docker takes a bare ID for an image.
    const reference = /^[\da-f]{64}$/.test(name) ? `sha256:${name}` : name;
    const stored = storedName(reference);
    const { own, wanted } = this.platforms;
    // The node keeps images of its own platform only. Buildah pulls the others, and has no credentials.
    if (architectureOf(platform || wanted) !== architectureOf(own))
      return name.includes('/') ? name : `library/${name}`;
    if (this.images.set(reference, stored).size > MAX_IMAGES)
      throw new DockerfileError(`it uses more than ${MAX_IMAGES} images`);
    return stored;
  }
}

function* linesOf(stages: Stages, sources: Sources): Generator<string> {
  for (const stage of stages.all) {
    yield sources.from(stage);
    if (!stages.needed.has(stage)) continue;
    let shell = inheritedShell(stages.all, stage);
    for (const step of stage.steps) {
      if (step.keyword === 'SHELL' && !step.isDeferred) shell = step;
      yield* stepsFor(withShell(step, shell), step.isDeferred ? AS_WRITTEN : sources).map(textOf);
    }
  }
}

/** Throws {@link DockerfileError}. `own` is the node's platform. */
export function forBuildah(text: string, options: BuildOptions, own: string): Prepared {
  const file = parseDockerfile(text);
  const wanted = options.platform || own;
  const given = new Map(options.args.map(({ name, value }) => [name, value]));
  const stages = stagesOf(file, options.target ?? '', given, platformArguments(own, wanted));
  checkOrder(stages);
  const sources = new Sources(stages, file.escape, { own, wanted }, options.contexts);
  let body = '';
  for (const line of linesOf(stages, sources)) {
    body += `${line}\n`;
    if (body.length > MAX_CHARACTERS) throw new DockerfileError('it grows too large when it is prepared');
  }
  const firstFrom = file.instructions.findIndex((one) => one === stages.all[0]?.from);
  const head = [
    `# escape=${file.escape}`,
    ...file.instructions.slice(0, firstFrom).map(textOf),
    ...Array.from(sources.copies, ([path, name]) => `FROM scratch AS ${name}\nCOPY ${JSON.stringify([path, COPIED])}`),
  ];
  return { text: [...head, body].join('\n'), images: sources.images, mounted: sources.mounted };
}
