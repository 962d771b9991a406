/** Protected namespaces as a part of federation. */
import { ServiceGroup } from '../../../base/lifecycle.js';
import {
  conditionOf,
  PROTECTIONS,
  SERVING,
  STANDBY_READY,
  type Protection,
} from '../../../api/federation/protection.js';
import { Informer } from '../../../client/informer.js';
import type { FederationEnvironment, FederationPart } from '../part.js';
import { protectionController } from './controller.js';
import type { ProtectedData } from './data.js';
import { ProtectionHandlers } from './handlers.js';

function warningsOf(protection: Protection): string[] {
  const { metadata, status } = protection;
  const [serving, ready] = [SERVING, STANDBY_READY].map((type) => conditionOf(protection, type));
  return [
    ...(status?.phase === 'Active' && serving?.reason !== 'Active'
      ? [`namespace ${metadata.name}: ${serving?.message}`]
      : []),
    ...(ready?.status === 'False' ? [`namespace ${metadata.name} is not ready for a failover: ${ready.message}`] : []),
  ];
}

export function protectionPart(options: {
  readonly data: (environment: FederationEnvironment) => ProtectedData;
}): FederationPart {
  let protections: Informer<Protection> | undefined;
  return {
    onEveryPeer(environment) {
      const handlers = new ProtectionHandlers(environment);
      const informer = new Informer(environment, PROTECTIONS);
      let unregister: () => void = () => undefined;
      protections = informer;
      return {
        name: 'protection-handlers',
        start() {
          informer.addHandler({ onDelete: ({ metadata }) => handlers.forget(metadata.name) });
          unregister = handlers.register();
          return informer.start();
        },
        stop() {
          unregister();
          return informer.stop();
        },
      };
    },
    whileElected(environment) {
      const data = options.data(environment);
      const transfers = { name: 'transfers', start: () => Promise.resolve(), stop: async () => data.stop?.() };
      return new ServiceGroup('protection', [transfers, protectionController(environment, data)], environment.log);
    },
    warnings: () => protections?.list().flatMap(warningsOf) ?? [],
  };
}
