/** How large the claim for imported files must be. Pure. */
import { requestedBytes, type ClaimPlan } from '../../../compose/translate/claims.js';
import { sizeText } from '../../../compose/translate/field.js';
import { CliError } from '../../failure.js';
import { printable } from '../../printers/printable.js';

const [MIB, GIB] = [2 ** 20, 2 ** 30];

/** btrfs reserves more than it uses, and the service must be able to write when it starts. */
export const leastBytes = (dataBytes: number): number => Math.ceil((dataBytes * 1.125) / MIB + 32) * MIB;

export const amountText = (bytes: number): string =>
  bytes < GIB ? `${(bytes / MIB).toFixed(1)} MiB` : `${(bytes / GIB).toFixed(1)} GiB`;

export function refuseUnlessFits(name: string, claimBytes: number, dataBytes: number, advice: string): void {
  if (claimBytes >= leastBytes(dataBytes)) return;
  const need = `its ${amountText(dataBytes)} of files need at least ${sizeText(leastBytes(dataBytes))}`;
  throw new CliError(
    printable(`the volume ${name} has ${sizeText(claimBytes)}, but ${need}; ${advice}. Nothing was copied.`),
  );
}

/** A claim without a size of its own gets room for twice its files. Throws if a given size is too small. */
export function sized(plan: ClaimPlan, dataBytes: number): ClaimPlan {
  const { object } = plan;
  if (!plan.hasDefaultSize) {
    refuseUnlessFits(object.metadata.name ?? '', requestedBytes(object), dataBytes, 'raise size in its x-skein');
    return plan;
  }
  const storage = sizeText(Math.max(requestedBytes(object), Math.ceil((2 * dataBytes) / GIB) * GIB));
  return { ...plan, object: { ...object, spec: { ...object.spec, resources: { requests: { storage } } } } };
}
