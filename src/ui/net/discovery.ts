/** Which kinds the API serves, custom ones too, and where. */
import type { KindOf } from '../model/kinds.js';
import type { Api } from './api.js';

interface Groups {
  readonly items: readonly {
    readonly metadata: { readonly name?: string };
    readonly versions: readonly {
      readonly version: string;
      readonly resources?: readonly {
        readonly resource: string;
        readonly responseKind: { readonly kind: string };
        readonly scope: 'Cluster' | 'Namespaced';
        readonly verbs: readonly string[];
      }[];
    }[];
  }[];
}

const ACCEPT = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList';
const FRESH_MS = 30_000;

export interface Served extends KindOf {
  readonly verbs: readonly string[];
  /** The group's first choice among the versions that have the resource. */
  readonly preferred: boolean;
}

export class Discovery {
  private known: { readonly atMs: number; readonly kinds: Promise<readonly Served[]> } | undefined;

  constructor(
    private readonly api: Api,
    private readonly nowMs: () => number,
  ) {}

  kinds(): Promise<readonly Served[]> {
    const nowMs = this.nowMs();
    if (!this.known || nowMs - this.known.atMs > FRESH_MS) {
      const kinds = this.ask();
      this.known = { atMs: nowMs, kinds };
      kinds.catch(() => (this.known = undefined));
    }
    return this.known.kinds;
  }

  /** Finds a kind in a given version, or a resource in any version. Rejects if there is none. */
  async find(
    wanted: { readonly group: string; readonly version?: string } & (
      { readonly kind: string } | { readonly resource: string }
    ),
  ): Promise<Served> {
    const { group, version } = wanted;
    const found = (await this.kinds()).find(
      (one) =>
        one.group === group &&
        (version ? one.version === version : one.preferred) &&
        ('kind' in wanted ? one.kind === wanted.kind : one.resource === wanted.resource),
    );
    const name = 'kind' in wanted ? wanted.kind : wanted.resource;
    if (!found)
      throw new Error(`the API knows no ${name} in ${[group, version].filter(Boolean).join('/') || 'its core'}`);
    return found;
  }

  private async ask(): Promise<readonly Served[]> {
    const answers = await Promise.all(['/api', '/apis'].map((path) => this.api.json<Groups>(path, { accept: ACCEPT })));
    return answers.flatMap(({ items }) =>
      items.flatMap(({ metadata: { name: group = '' }, versions }) => {
        const seen = new Set<string>();
        return versions.flatMap(({ version, resources = [] }) =>
          resources.map(({ resource, responseKind: { kind }, scope, verbs }) => {
            const preferred = !seen.has(resource);
            seen.add(resource);
            return { group, version, resource, kind, namespaced: scope === 'Namespaced', verbs, preferred };
          }),
        );
      }),
    );
  }
}
