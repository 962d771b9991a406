/** The writes of one `up`, and how to take them back. Claims, and so the data, are never taken back. */
import type { KubeObject, Stored } from '../../api/object.js';
import { identityOf } from '../translate/translate.js';
import { isData, templateOf } from './changes.js';
import { isClaim, isWorkload, type ProjectClient } from './project-client.js';

const CONTROLLERS_OWN = ['deployment.kubernetes.io/revision', 'deprecated.daemonset.template.generation'];

/** A live object as something that can be applied again. */
export function restorable(live: KubeObject): KubeObject {
  const { apiVersion = '', kind = '', metadata, spec } = live;
  const { name = '', labels = {} } = metadata;
  const annotations = Object.fromEntries(
    Object.entries(metadata.annotations ?? {}).filter(([key]) => !CONTROLLERS_OWN.includes(key)),
  );
  const object = { apiVersion, kind, metadata: { name, labels, annotations }, spec };
  if (kind !== 'Job') return object;
  // A Job's selector and its pods' labels name its uid.
  const template = templateOf(live);
  const own = Object.entries(template?.metadata?.labels ?? {}).filter(
    ([key]) => !/(^|\/)(controller-uid|job-name)$/.test(key),
  );
  const pods = { ...template, metadata: { ...template?.metadata, labels: Object.fromEntries(own) } };
  return { ...object, spec: { ...(spec as object), selector: undefined, template: pods } };
}

export class Journal {
  /**
   * The writes by object identity, in the order of the first write, each with the object before it, if there was one.
   */
  private readonly writes = new Map<string, { readonly object: KubeObject; readonly before: KubeObject | undefined }>();

  constructor(
    private readonly client: ProjectClient,
    private readonly timeoutMs: number,
  ) {}

  async apply(object: KubeObject, before: KubeObject | undefined): Promise<void> {
    // Noted first: a request that fails may still have been carried out.
    this.note(object, before);
    await this.client.apply(object);
  }

  async remove(objects: readonly Stored[]): Promise<void> {
    for (const object of objects) this.note(object, object);
    await this.client.remove(objects, this.timeoutMs);
  }

  /**
   * Last write first, each finished before the next begins, so that a volume has one user at a time on the way back
   * too. `settled` waits for a restored workload. New ConfigMaps and Secrets go last, when no pod needs them.
   */
  async undo(settled: (workload: KubeObject) => Promise<void>): Promise<void> {
    const writes = [...this.writes.values()].toReversed();
    for (const { object, before } of [
      ...writes.filter((one) => !isData(one.object)),
      ...writes.filter((one) => isData(one.object)),
    ]) {
      if (before) {
        await this.client.apply(restorable(before));
        if (isWorkload(before)) await settled(before);
      } else {
        const made = await this.client.find(object);
        if (made) await this.client.remove([made], this.timeoutMs);
      }
    }
  }

  private note(object: KubeObject, before: KubeObject | undefined): void {
    if (!isClaim(object) && !this.writes.has(identityOf(object)))
      this.writes.set(identityOf(object), { object, before });
  }
}
