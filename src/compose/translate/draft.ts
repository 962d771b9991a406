/** What the parts of the translation share: the project, and one service while it is translated. */
import type { KubeObject } from '../../api/object.js';
import type { ConfigMap, Container, PodSpec, Secret } from '../../api/types/core-v1.js';
import type { Files } from '../files.js';
import type { Project } from '../read/project.js';
import type { Claims } from './claims.js';
import type { Field } from './field.js';
import { objectName, PROJECT_LABEL, SERVICE_LABEL, shortHash } from './names.js';

export interface Context {
  readonly project: Project;
  readonly root: Field;
  readonly files: Files;
  readonly namespace: string;
  readonly claims: Claims;
  /** Bytes of project files that may still be put into objects. */
  readonly room: { bytes: number };
}

export class Draft {
  /** Of its objects. */
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly container: Container;
  readonly pod: PodSpec;
  readonly podAnnotations: Record<string, string> = {};
  readonly objects: KubeObject[] = [];
  /** It writes to something that outlives it, or holds a device or the machine's ports: two versions must not overlap. */
  isExclusive = false;
  /** Extended resources that a node must offer, each with how to offer it. */
  readonly devices = new Map<string, string>();

  constructor(
    readonly key: string,
    readonly service: Field,
    readonly context: Context,
  ) {
    this.name = objectName(key);
    this.labels = { [PROJECT_LABEL]: objectName(context.project.name), [SERVICE_LABEL]: this.name };
    this.container = { name: this.name };
    // Service variables such as POSTGRES_PORT=tcp://… break many images, and a token would be mounted over /run/secrets.
    this.pod = { containers: [this.container], enableServiceLinks: false, automountServiceAccountToken: false };
  }

  metadata(name = this.name, annotations: Record<string, string> = {}) {
    const { namespace } = this.context;
    return {
      name,
      namespace,
      labels: { ...this.labels },
      ...(Object.keys(annotations).length > 0 ? { annotations } : {}),
    };
  }

  add<T extends KubeObject>(object: T): void {
    this.objects.push(object);
  }

  /**
   * Adds a ConfigMap or Secret that is named after its content, and returns the name. New content therefore replaces the pods, and the old
   * pods, which a rollback returns to, keep theirs.
   */
  addData(kind: 'ConfigMap' | 'Secret', purpose: string, content: Pick<ConfigMap, 'data' | 'binaryData'>): string {
    const name = `${this.name}-${purpose}-${shortHash([this.labels, content])}`;
    if (!this.objects.some((one) => one.kind === kind && one.metadata.name === name)) {
      this.add<ConfigMap | Secret>({
        apiVersion: 'v1',
        kind,
        metadata: this.metadata(name),
        immutable: true,
        ...content,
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

/** Without the keys whose value is undefined or an empty list. */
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
