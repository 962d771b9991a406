/** What an autoscaler scales, of whatever kind, through the `scale` subresource. */
import { ApiError, isConflict } from '../../../api/errors.js';
import type { DeepReadonly, KubeObject } from '../../../api/object.js';
import type { ResourceInfo } from '../../../api/schema/registry.js';
import { toScale } from '../../../api/strategy/scale.js';
import type { Scale } from '../../../api/types/autoscaling-v1.js';
import type { CrossVersionObjectReference } from '../../../api/types/autoscaling-v2.js';
import type { Client } from '../../../client/client.js';

type Reference = DeepReadonly<CrossVersionObjectReference>;

/** Every served version of a kind. */
export type KindVersions = (group: string, kind: string) => readonly ResourceInfo[];

export interface ScaleTarget {
  readonly info: ResourceInfo;
  readonly scale: Scale & KubeObject;
}

/** Another may write at the same time: how often that is met by trying again. */
const WRITE_ATTEMPTS = 5;

export class ScaleTargets {
  constructor(
    private readonly client: Pick<Client, 'get' | 'update'>,
    private readonly versions: KindVersions,
  ) {}

  /**
   * The kind that a reference names: in its version if that is served, else in another one. Throws when there is none.
   */
  infoOf({ apiVersion = '', kind }: Reference): ResourceInfo {
    const parts = apiVersion.split('/');
    if (parts.length > 2) throw notServed(`unexpected GroupVersion string: ${apiVersion}`);
    const [version = '', group = ''] = parts.toReversed();
    const served = this.versions(group, kind);
    const found = served.find((info) => info.version === version) ?? served[0];
    if (!found) throw notServed(`no matches for kind "${kind}" in group "${group}"`);
    return found;
  }

  async get(namespace: string, reference: Reference): Promise<ScaleTarget> {
    const info = this.infoOf(reference);
    if (!info.subresources.has('scale')) throw notServed('the server could not find the requested resource');
    const object = await this.client.get<KubeObject>(info, namespace, reference.name);
    return { info, scale: toScale(info, object) };
  }

  async set(namespace: string, reference: Reference, { info, scale }: ScaleTarget, replicas: number): Promise<void> {
    let present = scale;
    for (let attempt = 1; ; attempt++) {
      try {
        await this.client.update<KubeObject>(info, { ...present, spec: { replicas } }, { subresource: 'scale' });
        return;
      } catch (error) {
        if (!isConflict(error) || attempt === WRITE_ATTEMPTS) throw error;
        present = (await this.get(namespace, reference)).scale;
      }
    }
  }
}

const notServed = (message: string) => new ApiError(404, 'NotFound', message);
