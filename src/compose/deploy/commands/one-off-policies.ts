/**
 * `skein run` extends a service's NetworkPolicy with one that admits the one-off container. Every policy isolates the
 * pods that it selects, so an extension must not have a type that the service's own policy has lost.
 */
import { isNotFound } from '../../../api/errors.js';
import type { KubeObject } from '../../../api/object.js';
import type { NetworkPolicy } from '../../../api/types/networking-v1.js';
import { ONE_OFF_LABEL } from '../../translate/names.js';
import { serviceOf } from '../plans/changes.js';
import { unless, type ProjectClient } from '../project-client.js';

/** Narrows or deletes the extensions, so that they isolate no more than the policies among `objects` do. */
export async function trimExtensions(client: ProjectClient, objects: readonly KubeObject[]): Promise<void> {
  const oneOffs = (await client.pods()).flatMap(({ metadata }) => metadata.labels?.[ONE_OFF_LABEL] ?? []);
  if (oneOffs.length === 0) return;
  const policies = objects.filter(({ kind }) => kind === 'NetworkPolicy') as NetworkPolicy[];
  for (const extension of await client.policies(ONE_OFF_LABEL)) {
    const { name, labels } = extension.metadata;
    const pod = labels?.[ONE_OFF_LABEL] ?? '';
    if (!oneOffs.includes(pod) || !name.startsWith(`${pod}.`)) continue;
    const own = policies.find((one) => name === `${pod}.${serviceOf(one)}`);
    const types = extension.spec?.policyTypes ?? [];
    const policyTypes = types.filter((type) => own?.spec?.policyTypes?.includes(type));
    if (policyTypes.length === 0) await client.discard(extension);
    else if (policyTypes.length < types.length)
      await client.patch(extension, { spec: { policyTypes } }).catch(unless(isNotFound));
  }
}
