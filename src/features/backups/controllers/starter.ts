/** Loads and starts the controllers of backups once the cluster has their definitions. */
import { BACKUP_GROUP, BACKUPSCHEDULES } from '../../../api/backups/resources.js';
import { CUSTOMRESOURCEDEFINITIONS } from '../../../api/resource.js';
import { ServiceGroup, type Service } from '../../../base/lifecycle.js';
import { Controller } from '../../../client/controller.js';
import { Informer } from '../../../client/informer.js';
import type { ControllerEnvironment } from '../../../control/controllers/deps.js';
import type { BackupActions } from './actions.js';

export function backupStarter(environment: ControllerEnvironment, loadActions: () => Promise<BackupActions>): Service {
  const fieldSelector = `metadata.name=${BACKUPSCHEDULES.resource}.${BACKUP_GROUP}`;
  const definitions = new Informer(environment, CUSTOMRESOURCEDEFINITIONS, { fieldSelector });
  let running: Service | undefined;
  const controller = new Controller(environment, {
    name: 'backup-starter',
    waitFor: [definitions],
    async reconcile() {
      if (running) return;
      const { backupControllers } = await import('./controllers.js');
      running = backupControllers(environment, await loadActions());
      await running.start();
    },
  });
  definitions.addHandler({ onUpsert: () => controller.queue.add('start') });
  const started: Service = { name: 'backups', start: () => Promise.resolve(), stop: async () => running?.stop() };
  return new ServiceGroup('backup-starter', [started, controller, definitions], environment.log);
}
