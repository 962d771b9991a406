/** What `skein protect`, `unprotect`, `move` and `status` share. */
import { isNotFound } from '../api/errors.js';
import { conditionOf, PROTECTIONS, STANDBY_READY, type Protection } from '../api/federation/protection.js';
import type { Client } from '../client/client.js';
import type { CliContext } from './context.js';
import { parseDuration } from './duration.js';
import { CliError, UsageError } from './failure.js';
import { columns } from './printers/columns.js';

const POLL_MS = 500;

export async function findProtection(client: Client, namespace: string): Promise<Protection | undefined> {
  try {
    return await client.get<Protection>(PROTECTIONS, '', namespace);
  } catch (error) {
    if (isNotFound(error)) return undefined;
    throw error;
  }
}

export async function requireProtection(client: Client, namespace: string): Promise<Protection> {
  const protection = await findProtection(client, namespace);
  if (!protection) throw new CliError(`namespace "${namespace}" is not protected`);
  return protection;
}

/** To a cluster that cannot be told, a removed link looks like the death of this one. */
export async function refuseIfProtecting(client: Client, link: string): Promise<void> {
  const list = await client.list<Protection>(PROTECTIONS).catch((error: unknown) => {
    if (!isNotFound(error)) throw error;
  });
  const name = list?.items.find(({ spec }) => spec.peer === link)?.metadata.name;
  if (name === undefined) return;
  throw new CliError(
    `link "${link}" protects the namespace "${name}", which could fail over: run "skein unprotect ${name}" first`,
  );
}

export function durationOf(flag: string, text: string): number {
  const ms = parseDuration(text);
  if (ms === undefined) throw new UsageError(`${flag} takes a duration such as 90s or 5m, not "${text}"`);
  return ms;
}

/** Resolves with whether the check passed in time. */
export async function pollUntil(
  { clock }: CliContext,
  timeoutMs: number,
  check: () => Promise<boolean>,
): Promise<boolean> {
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  while (!(await check())) {
    if (clock.monotonicMs() >= deadlineMs) return false;
    await clock.sleep(POLL_MS);
  }
  return true;
}

export const readinessOf = (protection: Protection): string =>
  conditionOf(protection, STANDBY_READY)?.message ?? '<unknown>';

export function protectionTable(protections: readonly Protection[]): string {
  const rows = protections.map((protection) => {
    const { metadata, spec, status = {} } = protection;
    const role = status.role === undefined ? '<unknown>' : `${status.role} (${status.phase})`;
    return [metadata.name ?? '', spec.mode, role, spec.peer, `${status.epoch ?? '<unknown>'}`, readinessOf(protection)];
  });
  return columns([['PROTECTED', 'MODE', 'ROLE', 'PEER', 'EPOCH', 'STANDBY'], ...rows]);
}
