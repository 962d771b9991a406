/** The object that asks for a restore, for the command line and the dashboard. Pure. */
import {
  BACKUP_ANNOTATION,
  BACKUP_API_VERSION,
  BACKUPRESTORES,
  type BackupRestore,
  type BackupRestoreSpec,
} from './resources.js';

export const restoreRequest = (
  spec: BackupRestoreSpec & { readonly toNamespace: string },
  replaces: boolean,
  allowsDataLoss = false,
): BackupRestore => ({
  apiVersion: BACKUP_API_VERSION,
  kind: BACKUPRESTORES.kind,
  metadata: {
    generateName: `${spec.toNamespace.slice(0, 50)}-`,
    ...(replaces && {
      annotations: {
        [BACKUP_ANNOTATION.replace]: 'true',
        ...(allowsDataLoss && { [BACKUP_ANNOTATION.allowDataLoss]: 'true' }),
      },
    }),
  },
  spec,
});
