/** Answers `skein alerts list` and `skein alerts test`. */
import type { AlertsStatus, TestResult } from '../../api/alerts/objects.js';
import { ApiError } from '../../api/errors.js';
import { attempt } from './delivery/notifier.js';
import { testMessage } from './delivery/message.js';
import { networkTransport } from './delivery/transport.js';
import type { AlertsDeps } from './feature.js';
import { hasFired } from './ledger/ledger.js';
import { ledgerIn } from './ledger/record.js';
import { configuredIn } from './receivers.js';
import { receiverSecrets, recordBy, senderIn, textsIn, type AlertStore } from './stored.js';

export function alertsStatus(store: AlertStore): AlertsStatus {
  const record = recordBy(store, senderIn(store) ?? '');
  const failures = textsIn(record, 'failures');
  return {
    receivers: configuredIn(receiverSecrets(store)).map(({ id, name, receiver, invalid }) => ({
      name,
      type: receiver?.type,
      failure: invalid ?? failures[id],
    })),
    firing: ((record && ledgerIn(record))?.open ?? [])
      .filter(hasFired)
      .map(({ about, title, severity, sinceMs }) => ({ about, title, severity, sinceMs })),
  };
}

/** Sends a test message from this peer to one receiver or to all, and waits for their answers. */
export async function sendTest(deps: AlertsDeps, only: string | undefined): Promise<TestResult> {
  const { clock, nodeName, transport = networkTransport } = deps;
  const chosen = configuredIn(receiverSecrets(deps.replica)).filter(({ name }) => only === undefined || name === only);
  if (chosen.length === 0)
    throw new ApiError(404, 'NotFound', `there is no ${only === undefined ? '' : 'such '}alert receiver`);
  const message = testMessage(deps, clock.nowMs());
  const receivers = await Promise.all(
    chosen.map(async ({ name, receiver, invalid }) => ({
      name,
      type: receiver?.type,
      failure: receiver ? (await attempt({ clock, transport }, receiver, message))?.message : invalid,
    })),
  );
  return { sender: nodeName, receivers };
}
