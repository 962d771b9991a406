/**
 * Installs and upgrades the CustomResourceDefinitions of Gateway API. A definition that somebody else installed or
 * changed is left alone, and with `definitions: external` in the ConfigMap `kube-system/skein-gateway` none is created
 * or updated.
 */
import { CONTENT_HASH, contentHash } from '../../../../api/skein/definition-content.js';
import { isAlreadyExists } from '../../../../api/errors.js';
import { CONFIGMAPS, CUSTOMRESOURCEDEFINITIONS } from '../../../../api/resource.js';
import type { CustomResourceDefinition } from '../../../../api/types/apiextensions-v1.js';
import type { ConfigMap } from '../../../../api/types/core-v1.js';
import { Controller } from '../../../../client/controller.js';
import type { SharedDeps } from '../../deps.js';
import { DEFINITION_HASH, gatewayDefinitions } from './definitions.js';

const hashOf = ({ metadata }: CustomResourceDefinition) => metadata.annotations?.[DEFINITION_HASH];

const SETTINGS = { namespace: 'kube-system', name: 'skein-gateway' };

/** `kubectl apply` keeps skein's annotations, so the content decides. */
function isUnchanged({ metadata, spec }: CustomResourceDefinition): boolean {
  const written = metadata.annotations?.[CONTENT_HASH];
  if (written !== undefined) return written === contentHash(spec.versions);
  // Without a recorded hash the descriptions decide: skein's schemas have none, and upstream's do.
  return spec.versions.every(({ schema }) => schema?.openAPIV3Schema?.description === undefined);
}

export function gatewayDefinitionsController(deps: SharedDeps): Controller {
  const { client } = deps;
  const present = deps.informers.of(CUSTOMRESOURCEDEFINITIONS);
  const maps = deps.informers.of(CONFIGMAPS);
  const wanted = new Map(gatewayDefinitions().map((one) => [one.metadata.name ?? '', one]));
  const controller = new Controller(deps, { name: 'gateway-definitions', waitFor: [present, maps], reconcile });
  const queueAll = () => {
    for (const name of wanted.keys()) controller.queue.add(name);
  };
  const onConfigMap = ({ metadata }: ConfigMap) =>
    metadata.namespace === SETTINGS.namespace && metadata.name === SETTINGS.name ? queueAll() : undefined;
  queueAll();
  maps.addHandler({ onUpsert: onConfigMap, onDelete: onConfigMap });
  present.addHandler({
    onDelete: ({ metadata }) => (wanted.has(metadata.name) ? controller.queue.add(metadata.name) : undefined),
  });

  async function reconcile(name: string): Promise<void> {
    const ours = wanted.get(name);
    const theirs = present.get('', name);
    if (!ours || maps.get(SETTINGS.namespace, SETTINGS.name)?.data?.['definitions'] === 'external') return;
    if (!theirs) {
      try {
        await client.create(CUSTOMRESOURCEDEFINITIONS, ours);
      } catch (error) {
        if (!isAlreadyExists(error)) throw error;
      }
      return;
    }
    const hash = hashOf(theirs);
    if (hash === undefined || hash === hashOf(ours) || !isUnchanged(theirs)) return;
    const metadata = {
      ...theirs.metadata,
      annotations: { ...theirs.metadata.annotations, ...ours.metadata.annotations },
    };
    await client.update(CUSTOMRESOURCEDEFINITIONS, { ...theirs, metadata, spec: ours.spec });
  }

  return controller;
}
