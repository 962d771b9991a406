/**
 * The arguments of `skein build --build-arg`. Docker Compose's `up` then uses that image, whereas skein's builds again.
 * So they are kept in a Secret, for every build until the next `build` or `--build`.
 */
import type { Secret } from '../../api/types/core-v1.js';
import type { ProjectClient } from '../../compose/deploy/project-client.js';
import { objectName, parseNote } from '../../compose/translate/names.js';
import type { BuildFlags } from './build-flags.js';

type Variables = readonly (readonly [name: string, value: string])[];

const secretOf = ({ project }: ProjectClient) => ({
  apiVersion: 'v1',
  kind: 'Secret',
  metadata: { name: `${objectName(project)}.build-args` },
});

const isPair = (one: unknown): one is [string, string] =>
  Array.isArray(one) && one.length === 2 && one.every((text) => typeof text === 'string');

export class BuildArguments {
  private constructor(
    private readonly client: ProjectClient,
    private data: Readonly<Record<string, string>>,
    private readonly given: Variables | undefined,
  ) {}

  static async read(client: ProjectClient, { again, build }: BuildFlags): Promise<BuildArguments> {
    const secret = (await client.find(secretOf(client))) as Secret | undefined;
    return new BuildArguments(client, secret?.data ?? {}, again?.variables ?? (build ? [] : undefined));
  }

  of(service: string): Variables {
    const kept = parseNote(Buffer.from(this.data[objectName(service)] ?? '', 'base64').toString());
    return this.given ?? (Array.isArray(kept) ? kept.filter(isPair) : []);
  }

  /** Call this when the service's image has been built and sent. */
  async keep(service: string): Promise<void> {
    const { [objectName(service)]: before, ...others } = this.data;
    const variables = this.of(service);
    const after = variables.length > 0 ? Buffer.from(JSON.stringify(variables)).toString('base64') : undefined;
    if (before === after) return;
    this.data = { ...others, ...(after && { [objectName(service)]: after }) };
    const secret: Secret = { ...secretOf(this.client), data: this.data };
    await this.client.apply(secret);
  }
}
