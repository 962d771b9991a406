/**
 * Writes what linked clusters say of themselves into their records: new peers and addresses, so that they are known
 * after a restart, and a new CA after a key rotation, which all peers then pin. One peer of a cluster runs it.
 */
import type { Service } from '../../../base/lifecycle.js';
import { sameJson } from '../../../base/same-json.js';
import { Controller, type ControllerDeps } from '../../../client/controller.js';
import { updatedDescription } from './description.js';
import type { LinkManager } from './link-manager.js';

export function keepRecords(deps: ControllerDeps, links: LinkManager): Service {
  const controller = new Controller(deps, {
    name: 'link-records',
    waitFor: [],
    async reconcile(name) {
      const { heard, record } = links.get(name) ?? {};
      if (!heard || !record || sameJson(updatedDescription(record.remote, heard), record.remote)) return;
      // Update only the record under which the description was received: the link may have been replaced, or its CA
      // dropped.
      await links.administration.update(name, ({ remote }) =>
        remote.ca === record.remote.ca ? { remote: updatedDescription(remote, heard) } : {},
      );
    },
  });
  return whileFollowing(links, controller, () => {
    for (const { name } of links.list()) controller.queue.add(name);
  });
}

/** Runs a service, and calls `enqueue` at its start and whenever a link changes. */
export function whileFollowing(links: Pick<LinkManager, 'onChange'>, service: Service, enqueue: () => void): Service {
  let ignore: () => void = () => undefined;
  return {
    name: service.name,
    start() {
      ignore = links.onChange(enqueue);
      enqueue();
      return service.start();
    },
    stop() {
      ignore();
      return service.stop();
    },
  };
}
