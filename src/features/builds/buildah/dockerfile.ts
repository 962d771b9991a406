/** A Dockerfile in the form that Buildah builds as BuildKit would, and the images that it needs. Pure. */
import { parseDockerfile, textOf, type Instruction } from '../../../api/dockerfile/parse.js';
import { parentOf, sourcesOf, stageNamed, stagesOf, type Stage, type Stages } from '../../../api/dockerfile/stages.js';
import { DockerfileError, expanded, platformArguments } from '../../../api/dockerfile/variables.js';
import { IMAGE_CONTEXT, type BuildOptions } from '../../../api/skein/builds.js';
import { parseReference } from '../../../node/images/reference.js';
import { refusal, stepsFor, type Names } from './steps.js';

const MAX_IMAGES = 100;
/** The step of `ONBUILD` belongs to another file. */
const AS_WRITTEN: Names = { source: (name) => name, keyOf: () => undefined };
const MAX_INHERITED = 200;
/** Before this release, a stage does not see the arguments of the stage that it starts from. */
const INHERITS_SINCE = '1.43';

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

/** The `ARG`s of the stages that this one starts from. */
function inheritedBy(all: readonly Stage[], stage: Stage): Instruction[] {
  const parent = parentOf(all, stage);
  const isArgument = ({ keyword, isDeferred }: Instruction) => keyword === 'ARG' && !isDeferred;
  return parent ? [...inheritedBy(all, parent), ...parent.steps.filter(isArgument)] : [];
}

/** Throws {@link DockerfileError}. `own` is the node's platform, and `version` that of its Buildah. */
export function forBuildah(text: string, options: BuildOptions, own: string, version: string): Prepared {
  const file = parseDockerfile(text);
  const wanted = options.platform || own;
  const given = new Map(options.args.map(({ name, value }) => [name, value]));
  const stages = stagesOf(file, options.target ?? '', given, platformArguments(own, wanted));
  checkOrder(stages);
  const contexts = new Map(options.contexts?.map(({ name, value }) => [name, value]));
  const images = new Map<string, string>();
  const imageName = (name: string, platform: string) => {
    if (name === 'scratch' || contexts.has(name)) return name;
    const stored = storedName(name);
    // The node keeps images of its own platform only. Buildah pulls the others, and has no credentials.
    if (architectureOf(platform || wanted) !== architectureOf(own))
      return name.includes('/') ? name : `library/${name}`;
    if (images.set(name, stored).size > MAX_IMAGES) throw new DockerfileError(`it uses more than ${MAX_IMAGES} images`);
    return stored;
  };
  for (const value of contexts.values()) if (value) imageName(value.slice(IMAGE_CONTEXT.length), own);

  const nameOf = (stage: Stage) => stage.name || `skein-stage-${stages.all.indexOf(stage)}`;
  const keys = new Map<Stage, string>();
  function from(stage: Stage): string {
    const as = ` AS ${nameOf(stage)}`;
    if (!stages.needed.has(stage)) return `FROM scratch${as}`;
    const parent = parentOf(stages.all, stage);
    const platform = stage.platform ? `--platform=${stage.platform} ` : '';
    return `FROM ${platform}${parent?.name ?? imageName(stage.base, stage.platform)}${as}`;
  }
  function source(written: string): string {
    const name = expanded(written, stages.globals, file.escape);
    const stage = stageNamed(stages.all, name);
    return stage ? nameOf(stage) : imageName(name, '');
  }
  function keyOf(written: string): string | undefined {
    const name = expanded(written, stages.globals, file.escape);
    const stage = stageNamed(stages.all, name);
    if (!stage) return contexts.get(name) === '' ? undefined : IMAGES_KEY;
    return keys.set(stage, `SKEIN_STAGE_${stages.all.indexOf(stage)}`).get(stage);
  }
  const inherits = version.localeCompare(INHERITS_SINCE, 'en', { numeric: true }) >= 0;
  const parts = [`# escape=${file.escape}`];
  const firstFrom = file.instructions.findIndex((one) => one === stages.all[0]?.from);
  parts.push(file.instructions.slice(0, firstFrom).map(textOf).join('\n'));
  for (const stage of stages.all) {
    parts.push(from(stage));
    if (!stages.needed.has(stage)) continue;
    const inherited = inherits ? [] : inheritedBy(stages.all, stage);
    if (inherited.length > MAX_INHERITED) throw refusal(stage.from, `it inherits more than ${MAX_INHERITED} arguments`);
    const steps = stage.steps.flatMap((step) => stepsFor(step, step.isDeferred ? AS_WRITTEN : { source, keyOf }));
    parts.push([...inherited, ...steps].map(textOf).join('\n'));
  }
  const mounted = stages.all.flatMap((stage) => {
    const key = keys.get(stage);
    return key ? { name: nameOf(stage), key } : [];
  });
  return { text: `${parts.join('\n')}\n`, images, mounted };
}
