/**
 * Keeps the IngressClass `skein`, and writes to each Ingress of it where it is served: at the addresses of all ready
 * nodes. An address whose ports are not the standard ones lists them, that for HTTP first.
 *
 * The class is the default for new Ingresses unless the cluster had a default before.
 */
import { isDeepStrictEqual } from 'node:util';
import { isAlreadyExists, isNotFound } from '../../../api/errors.js';
import { CONTROLLER, isServed, missingClassAdvice } from '../../../api/skein/ingress-class.js';
import { ingressPortsOf } from '../../../api/skein/ingress-peers.js';
import { keyOf, splitKey, type Stored } from '../../../api/object.js';
import { INGRESSCLASSES, INGRESSES, NODES } from '../../../api/resource.js';
import type { Node } from '../../../api/types/core-v1.js';
import type { Ingress } from '../../../api/types/networking-v1.js';
import { compareText } from '../../../base/text-order.js';
import { Controller } from '../../../client/controller.js';
import type { SharedDeps } from '../deps.js';
import { stateOf } from '../loadbalancer/nodes.js';

const CLASS_KEY = 'class';
/** Events expire, after an hour by default. */
const ADVICE_INTERVAL_MS = 30 * 60_000;
const CLASS_NAME = 'skein';
const DEFAULT = 'ingressclass.kubernetes.io/is-default-class';

/** Undefined for a node that serves no Ingresses now. */
function entryOf(node: Stored<Node>) {
  const { address: ip, usable, withoutIngresses } = stateOf(node);
  if (!usable || withoutIngresses) return undefined;
  const ports = ingressPortsOf(node)?.map((port) => ({ port, protocol: 'TCP' as const }));
  return { ip, ...(ports && { ports }) };
}

export function ingressStatusController(deps: SharedDeps): Controller {
  const { client } = deps;
  const ingresses = deps.informers.of(INGRESSES);
  const classes = deps.informers.of(INGRESSCLASSES);
  const nodes = deps.informers.of(NODES);
  const controller = new Controller(deps, {
    name: 'ingress-status',
    waitFor: [ingresses, classes, nodes],
    reconcile: (key) => (key === CLASS_KEY ? ensureClass() : putStatus(key)),
  });
  const all = () => {
    for (const ingress of ingresses.list()) controller.queue.add(keyOf(ingress));
  };
  const classChanged = () => {
    controller.queue.add(CLASS_KEY);
    all();
  };
  controller.queue.add(CLASS_KEY);
  ingresses.addHandler({ onUpsert: (ingress) => controller.queue.add(keyOf(ingress)) });
  classes.addHandler({ onUpsert: all, onDelete: classChanged });
  nodes.addHandler({
    onUpsert: (node, before) => (before && isDeepStrictEqual(entryOf(before), entryOf(node)) ? undefined : all()),
    onDelete: all,
  });

  async function ensureClass(): Promise<void> {
    if (classes.get('', CLASS_NAME)) return;
    const taken = classes.list().some(({ metadata }) => metadata.annotations?.[DEFAULT] === 'true');
    try {
      await client.create(INGRESSCLASSES, {
        apiVersion: 'networking.k8s.io/v1',
        kind: 'IngressClass',
        metadata: { name: CLASS_NAME, ...(taken ? {} : { annotations: { [DEFAULT]: 'true' } }) },
        spec: { controller: CONTROLLER },
      });
    } catch (error) {
      if (!isAlreadyExists(error)) throw error;
    }
  }

  function advise(ingress: Ingress): void {
    const advice = missingClassAdvice(ingress, classes.list());
    // Some controllers serve the class annotation without an IngressClass; they write an address.
    const isServedByOther = !ingress.spec?.ingressClassName && ingress.status?.loadBalancer?.ingress?.length;
    if (advice === undefined || isServedByOther || ingress.metadata.deletionTimestamp) return;
    deps.events('ingress-controller').event(ingress, 'Warning', 'IngressClassNotFound', advice);
    controller.queue.addAfter(keyOf(ingress), ADVICE_INTERVAL_MS);
  }

  async function putStatus(key: string): Promise<void> {
    const { namespace, name } = splitKey(key);
    const ingress = ingresses.get(namespace, name);
    if (!ingress) return;
    if (!isServed(ingress, classes.list())) return advise(ingress);
    const ready = nodes.list().flatMap((node) => entryOf(node) ?? []);
    // Nobody ready: most likely it is us who cannot see them.
    if (ready.length === 0) return;
    const sorted = ready.toSorted(
      (a, b) => compareText(a.ip, b.ip) || compareText(JSON.stringify(a), JSON.stringify(b)),
    );
    const wanted = sorted.filter(({ ip }, at) => ip !== sorted[at - 1]?.ip);
    const present = (ingress.status?.loadBalancer?.ingress ?? []).map(({ ip, ports }) => ({
      ip,
      ...(ports && { ports }),
    }));
    if (isDeepStrictEqual(present, wanted)) return;
    try {
      await client.updateStatus(INGRESSES, { ...ingress, status: { loadBalancer: { ingress: wanted } } });
    } catch (error) {
      if (!isNotFound(error)) throw error;
    }
  }

  return controller;
}
