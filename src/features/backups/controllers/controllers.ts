/** The controllers of backups as one service, for one term of the `controllers` role. */
import { BACKUPRESTORES, BACKUPSCHEDULES } from '../../../api/backups/resources.js';
import { ServiceGroup, type Service } from '../../../base/lifecycle.js';
import { createEventRecorder } from '../../../client/event-recorder.js';
import { Informer } from '../../../client/informer.js';
import type { ControllerEnvironment } from '../../../control/controllers/deps.js';
import type { BackupActions } from './actions.js';
import { restoreController } from './restore-controller.js';
import { scheduleController } from './schedule-controller.js';

export function backupControllers(environment: ControllerEnvironment, actions: BackupActions): Service {
  const schedules = new Informer(environment, BACKUPSCHEDULES);
  const restores = new Informer(environment, BACKUPRESTORES);
  const events = createEventRecorder(environment, { component: 'backup-controller' });
  const deps = { ...environment, actions, events };
  return new ServiceGroup(
    'backups',
    [scheduleController(deps, schedules), restoreController(deps, restores), schedules, restores],
    environment.log,
  );
}
