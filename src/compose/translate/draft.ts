/** What the parts of the translation share: the project, and one service while it is translated. */
import type { KubeObject } from '../../api/object.js';
import type { Container, NodeSelectorRequirement, PodSpec, Secret } from '../../api/types/core-v1.js';
import type { Files } from '../files.js';
import type { Project } from '../read/project.js';
import type { Claims } from './claims.js';
import type { Data } from './data-names.js';
import type { Exposure } from './exposure.js';
import type { Field } from './field.js';
import { objectName, PROJECT_ANNOTATION, PROJECT_LABEL, SERVICE_LABEL } from './names.js';
import type { KnownImage, TranslateOptions } from './options.js';
import type { Run } from './run.js';

export interface Context {
  readonly project: Project;
  readonly root: Field;
  readonly files: Files;
  readonly namespace: string;
  readonly claims: Claims;
  readonly options: TranslateOptions;
  readonly exposure: Exposure;
  /** Bytes of project files that may still be put into objects. */
  readonly room: { bytes: number };
  /** The tmpfs volumes that have been mounted so far. */
  readonly memoryVolumes: Set<string>;
}

export class Draft {
  /** The name that the service's objects get. */
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly container: Container;
  readonly pod: PodSpec;
  /** The labels of its pods that are not part of the selector. */
  readonly podLabels: Record<string, string> = {};
  readonly podAnnotations: Record<string, string> = {};
  readonly objects: KubeObject[] = [];
  /** What its pod does not show, by the keys of the Secret that has it. */
  readonly words = new Map<string, string>();
  /**
   * Whether the service writes to something that outlives it, or holds a device or the machine's ports, so that two
   * versions must not overlap.
   */
  isExclusive = false;
  /** Extended resources that a node must offer, each with how to offer it. */
  readonly devices = new Map<string, string>();
  /** Whether the service publishes a port on the machines. */
  isPublished = false;
  image: KnownImage | undefined;
  /** Paths of the machine that hold its data, each with its mount. */
  readonly hostPaths = new Map<string, Field>();
  /** The owners of copied files, by `VOLUME/PATH`. */
  readonly fileOwners = new Map<string, string>();
  /** Paths in the container that have a volume although the file names none. */
  readonly unnamedPaths: string[] = [];
  /** The service's placement constraints. */
  readonly constraints: NodeSelectorRequirement[] = [];
  /** The services that run in its pod, in the order in which they start. */
  readonly guests: Draft[] = [];
  /** The namespaces whose logs and statistics it wants from `docker.sock`. */
  readonly observes: string[] = [];
  private numbered = 0;

  constructor(
    readonly key: string,
    readonly service: Field,
    readonly context: Context,
    readonly run: Run,
    /** The service in whose pod it runs, if that is not its own. */
    readonly host?: Draft,
  ) {
    this.name = objectName(key);
    this.labels = { [PROJECT_LABEL]: objectName(context.project.name), [SERVICE_LABEL]: this.name };
    this.container = { name: this.name };
    // Service variables such as POSTGRES_PORT=tcp://… break many images, and a token would be mounted over
    // /run/secrets.
    this.pod = { containers: [this.container], enableServiceLinks: false, automountServiceAccountToken: false };
  }

  /** The labels of its pods. */
  get selector(): Readonly<Record<string, string>> {
    return (this.host ?? this).labels;
  }

  metadata(name = this.name, annotations: Record<string, string> = {}) {
    const { namespace, project } = this.context;
    return {
      name,
      namespace,
      labels: { ...this.labels },
      annotations: { ...annotations, [PROJECT_ANNOTATION]: project.name },
    };
  }

  add<T extends KubeObject>(object: T): void {
    this.objects.push(object);
  }

  /** Adds a Secret, and returns its name. */
  addData(purpose: string, data: Data): string {
    const { dataNames } = this.context.options;
    const prefix = `${this.name}-${purpose}`;
    const name = dataNames?.(prefix, data) ?? `${prefix}-${++this.numbered}`;
    if (!this.objects.some((one) => one.kind === 'Secret' && one.metadata.name === name)) {
      this.add<Secret>({
        apiVersion: 'v1',
        kind: 'Secret',
        metadata: this.metadata(name),
        ...(dataNames ? { immutable: true } : {}),
        data,
      });
    }
    return name;
  }

  /** Appends to a comma-separated annotation of the pod. */
  annotate(key: string, item: string): void {
    const present = this.podAnnotations[key];
    this.podAnnotations[key] = present === undefined ? item : `${present},${item}`;
  }
}

/** Omits the keys whose value is undefined or an empty list. */
export const present = <T extends object>(fields: T) =>
  Object.fromEntries(
    Object.entries(fields).filter(([, value]) => value !== undefined && !(Array.isArray(value) && value.length === 0)),
  ) as { [K in keyof T]?: Exclude<T[K], undefined> };

/** The entry of a top-level section that a service refers to. */
export function definitionOf({ root }: Context, section: string, name: string, reference: Field): Field {
  if (!root.get(section).has(name))
    throw reference.error(`${JSON.stringify(name)} is not defined in the top-level ${section}`);
  return root.get(section).get(name);
}
