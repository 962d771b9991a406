/** What `skein protect`, `unprotect`, `move` and `status` share. */
import { parseDuration } from '../api/duration.js';
import type { Stored } from '../api/object.js';
import { isNotFound } from '../api/errors.js';
import { ENDING, FENCING_NAMESPACE } from '../api/federation/fencing.js';
import { conditionOf, PROTECTIONS, STANDBY_READY, type Protection } from '../api/federation/protection.js';
import { LEASES } from '../api/resource.js';
import { isRecord } from '../base/is-record.js';
import type { Client } from '../client/client.js';
import { CliError, UsageError } from './failure.js';
import { columns } from './printers/columns.js';

export const POLL_MS = 500;

export async function findProtection(client: Client, namespace: string): Promise<Stored<Protection> | undefined> {
  try {
    return await client.get(PROTECTIONS, '', namespace);
  } catch (error) {
    if (isNotFound(error)) return undefined;
    throw error;
  }
}

export async function requireProtection(client: Client, namespace: string): Promise<Stored<Protection>> {
  const protection = await findProtection(client, namespace);
  if (!protection) throw new CliError(`namespace "${namespace}" is not protected`);
  return protection;
}

/** To a cluster that cannot be notified, a removed link looks like the failure of this cluster. */
export async function refuseIfProtecting(client: Client, link: string): Promise<void> {
  const list = await client.list(PROTECTIONS).catch((error: unknown) => {
    if (!isNotFound(error)) throw error;
  });
  const name = list?.items.find(({ spec }) => spec.peer === link)?.metadata.name;
  if (name === undefined) return;
  throw new CliError(
    `link "${link}" protects the namespace "${name}", which could fail over: run "skein unprotect ${name}" first`,
  );
}

/** A third site that never learns of a forced end lets a returning standby start the namespace too. */
export async function refuseIfEnding(client: Client, link: { name: string; clusterId: string }): Promise<void> {
  const { items } = await client.list(LEASES, { namespace: FENCING_NAMESPACE, labelSelector: ENDING });
  const pending = items.find(({ metadata }) => {
    const { witnessId, isAgreed } = recordIn(metadata.annotations?.[ENDING]);
    return witnessId === link.clusterId && isAgreed !== true;
  });
  if (!pending) return;
  const { name, labels } = pending.metadata;
  throw new CliError(
    `link "${link.name}" has not been told yet that the namespace "${labels?.[ENDING]}" is unprotected, so it could run twice. ` +
      `If that site or the standby is gone for good, run "kubectl -n ${FENCING_NAMESPACE} delete lease ${name}" first`,
  );
}

/** The controller reports a malformed message, and delivers nothing for it. */
function recordIn(text = ''): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(text);
    return isRecord(value) ? value : {};
  } catch {
    return {};
  }
}

export function durationOf(flag: string, text: string): number {
  const ms = parseDuration(text);
  if (ms === undefined) throw new UsageError(`${flag} takes a duration such as 90s or 5m, not "${text}"`);
  return ms;
}

export const readinessOf = (protection: Protection): string =>
  conditionOf(protection, STANDBY_READY)?.message ?? '<unknown>';

export function protectionTable(protections: readonly Stored<Protection>[]): string {
  const rows = protections.map((protection) => {
    const { metadata, spec, status = {} } = protection;
    const role = status.role === undefined ? '<unknown>' : `${status.role} (${status.phase})`;
    return [metadata.name, spec.mode, role, spec.peer, `${status.epoch ?? '<unknown>'}`, readinessOf(protection)];
  });
  return columns([['PROTECTED', 'MODE', 'ROLE', 'PEER', 'EPOCH', 'STANDBY'], ...rows]);
}
